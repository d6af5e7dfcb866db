// Decides whether to compute a task on this device or to send it, by weighing privacy from a curious server against
// cost.
//
// The model is that of docs/reference/papers/privacy.md, for one UE with one task and no backlog. Sending over a good
// connection reveals the user's usage pattern. Staying silent over a bad connection reveals the user's location.

// A reference task's size, and its energy (mJ) and time on the device. Sizes and costs are measured in these units.
const REFERENCE_BITS = 100_000;
const REFERENCE_MJ = 32.5;
const REFERENCE_MS = 47.5;
const DEVICE = { msPerBit: 4.75e-4, mjPerBit: 3.25e-4 };
const SERVER = { cyclesPerBit: 2_250, cyclesPerMs: 1e7, watts: 1 };
const RADIO = { good: 20_000, bad: 1_500, watts: 0.5 }; // rates in bits per ms
// A reward is weighted privacy minus cost. Hiding the location is worth LOCATION_WEIGHT hidden reference tasks.
const PRIVACY_WEIGHT = 50;
const LOCATION_WEIGHT = 0.35;
const COST_WEIGHT = 20;
const ENERGY_SHARE = 0.5; // energy's share in the cost; the rest is time

const cost = (mj, ms) => COST_WEIGHT * ((ENERGY_SHARE * mj) / REFERENCE_MJ + ((1 - ENERGY_SHARE) * ms) / REFERENCE_MS);

// Return the model's rewards for sending `bits` (`send`) and for computing them locally (`stay`).
export function rewards(bits, goodConnection) {
  const uploadMs = bits / (goodConnection ? RADIO.good : RADIO.bad);
  const computeMs = (bits * SERVER.cyclesPerBit) / SERVER.cyclesPerMs;
  return {
    send: PRIVACY_WEIGHT * (goodConnection ? 0 : LOCATION_WEIGHT) - cost(RADIO.watts * uploadMs + SERVER.watts * computeMs, uploadMs + computeMs),
    stay: PRIVACY_WEIGHT * (goodConnection ? bits / REFERENCE_BITS : 0) - cost(bits * DEVICE.mjPerBit, bits * DEVICE.msPerBit),
  };
}

// Return {send, why} for an input of `octets` bytes. `mbits` is the connection's speed in Mbit/s, or undefined if the
// browser does not report it.
export function adviseOffloading(octets, mbits) {
  // A connection is good if its speed is above the geometric mean of the model's two rates.
  const goodConnection = (mbits ?? Infinity) ** 2 > (RADIO.good * RADIO.bad) / 1e6;
  const { send, stay } = rewards(8 * octets, goodConnection);
  if (send > stay) return { send: true, why: "A server: your connection is poor, and silence would tell where you are." };
  if (goodConnection) return { send: false, why: "This device: what you send over a good connection tells how much you do." };
  return { send: false, why: "This device: sending so much over a poor connection costs more than it hides." };
}
