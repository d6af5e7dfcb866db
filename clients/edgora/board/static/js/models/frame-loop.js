// Sends a camera's frames one after the other, and drops those that would be late. It has no clock or camera of its own.
//
// Only one frame is under way. Those that the camera takes meanwhile would wait behind it, so they are never sent, and
// cost nothing. A frame that takes far longer than its predecessors is given up, so that one slow server does not
// freeze the picture.

const RECENT = 9; // the delay is the median of so many frames
const LATE_FACTOR = 3;
const LEAST_LATE_MS = 1_500;

const median = (values) => [...values].sort((a, b) => a - b)[values.length >> 1];

export class FrameLoop {
  answered = 0;
  dropped = 0; // never sent
  late = 0; // sent, and given up
  spent = 0n; // wei
  #delays = [];
  #current = null; // {takenMs, result}: the frame that is under way
  #stopped = false;

  // `send()` sends the camera's picture of this instant, and resolves to something with a `cost`.
  // `onAnswer` gets each result that is in time, and `onChange` is called when a figure changes.
  constructor({ send, now, onAnswer, onChange, onError }) {
    Object.assign(this, { send, now, onAnswer, onChange, onError });
  }

  get delayMs() {
    return median(this.#delays) ?? null;
  }

  // Call this for each frame of the camera.
  offer() {
    if (this.#stopped) return;
    if (this.#current) {
      // The first frame has no limit: it may have to make a deposit, and to bring the model.
      const ageMs = this.now() - this.#current.takenMs;
      if (ageMs <= Math.max(LEAST_LATE_MS, LATE_FACTOR * (this.delayMs ?? Infinity))) {
        this.dropped += 1;
        return;
      }
      this.late += 1;
      this.#noteDelay(ageMs); // if all frames have become slow, the limit follows
      this.onChange();
    }
    this.#current = { takenMs: this.now(), result: this.send() };
    this.#follow(this.#current);
  }

  stop() {
    this.#stopped = true;
    this.#current = null;
  }

  async #follow(frame) {
    let result;
    try {
      result = await frame.result;
    } catch (error) {
      if (frame !== this.#current) return; // it was given up before it cost anything
      this.stop();
      this.onError(error);
      return;
    }
    this.spent += result.cost;
    if (frame === this.#current) {
      this.#current = null;
      if (this.answered === 1 && !this.late) this.#delays = []; // the first frame's time says little about later ones
      this.answered += 1;
      this.#noteDelay(this.now() - frame.takenMs);
      this.onAnswer(result);
    }
    this.onChange();
  }

  #noteDelay(ms) {
    this.#delays = [...this.#delays, ms].slice(-RECENT);
  }
}
