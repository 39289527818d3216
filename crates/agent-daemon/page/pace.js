// @ts-check
// Limits how often a part of the page is redrawn.

/**
 * The shortest time between two redraws of a part. Each part has its own timer, so that no single
 * frame draws everything.
 */
const PAUSE_MS = 120;

/**
 * Limits `run` to one call per pause. A call that comes too early is delayed, not dropped.
 * @param {() => void} run
 * @param {number} [pauseMs]
 * @returns {() => void}
 */
export function paced(run, pauseMs = PAUSE_MS) {
  /** @type {number | null} */
  let timer = null;
  let ranAt = -Infinity;
  const runNow = () => {
    timer = null;
    ranAt = performance.now();
    run();
  };
  return () => {
    const wait = ranAt + pauseMs - performance.now();
    if (wait <= 0 && timer === null) runNow();
    else timer ??= setTimeout(runNow, wait);
  };
}
