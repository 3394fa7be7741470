// Delays that end with their page.

const TYPING_PAUSE_MS = 120;
const POLL_TIMEOUT_MS = 15_000;

/** @param {number} ms @param {AbortSignal} signal */
export async function sleep(ms, signal) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  signal.throwIfAborted();
}

/**
 * Waits for the next keystroke, which aborts `signal` and so saves a request.
 * @param {AbortSignal} signal
 */
export function typingPause(signal) {
  return sleep(TYPING_PAUSE_MS, signal);
}

/**
 * Repeats a step while the tab is visible. The step gets a timeout, so that a hung server is noticed.
 * @param {number} ms @param {(timeout: AbortSignal) => Promise<unknown>} step @param {AbortSignal} [signal]
 */
export async function poll(ms, step, signal) {
  while (!signal?.aborted) {
    if (!document.hidden) await step(AbortSignal.timeout(POLL_TIMEOUT_MS));
    await new Promise((resolve) => setTimeout(resolve, ms));
  }
}
