// Records one utterance, as the samples that a model for speech takes.

const SAMPLE_RATE = 16_000;
export const MOST_SECONDS = 29; // the model takes 30, and a timer can be late
const LEAST_SAMPLES = 0.4 * SAMPLE_RATE;
const SILENCE = 0.002; // the model invents words for less
const PROBLEMS = {
  NotAllowedError: "The microphone is not allowed. Allow it in the browser's settings for this page, or type instead.",
  NotFoundError: "This device has no microphone. Type instead.",
  NotReadableError: "Another program is using the microphone.",
};

// Record until the signal `released` aborts. Resolve to null if that was too soon or nothing was heard.
export async function record(released, onSecond) {
  const stream = await navigator.mediaDevices.getUserMedia({ audio: true }).catch((error) => {
    throw new Error(PROBLEMS[error.name] ?? error.message);
  });
  const parts = [];
  let timer = 0;
  try {
    if (released.aborted) return null; // as when the browser has asked for permission
    const recorder = new MediaRecorder(stream);
    const beganMs = performance.now();
    recorder.ondataavailable = ({ data }) => parts.push(data);
    released.onabort = () => recorder.stop();
    timer = setInterval(() => {
      const seconds = Math.floor((performance.now() - beganMs) / 1000);
      if (seconds < MOST_SECONDS) onSecond(seconds);
      else recorder.stop();
    }, 100);
    recorder.start();
    await new Promise((resolve) => { recorder.onstop = resolve; });
  } finally {
    clearInterval(timer);
    for (const track of stream.getTracks()) track.stop();
  }
  const sound = await new OfflineAudioContext(1, 1, SAMPLE_RATE).decodeAudioData(await new Blob(parts).arrayBuffer()).catch(() => null); // a tap leaves no frame
  if (!sound || sound.length < LEAST_SAMPLES) return null;
  const [left, right] = [0, sound.numberOfChannels - 1].map((channel) => sound.getChannelData(channel));
  const samples = left.map((sample, at) => (sample + right[at]) / 2);
  return samples.some((sample) => Math.abs(sample) > SILENCE) ? samples : null;
}
