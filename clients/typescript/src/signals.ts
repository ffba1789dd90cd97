// Stops a worker at the first SIGINT or SIGTERM, and ends the process at the second. The application's own listeners
// keep receiving both.

import { constants } from "node:os";

const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** npm and other launchers forward a signal that the process also gets directly, so one Ctrl-C can arrive twice. */
const DUPLICATE_SIGNAL_WINDOW_MS = 500;

/** Returns a function that removes the listeners. */
export function handleSignals(stop: () => void): () => void {
  let window: NodeJS.Timeout | undefined;
  let hasWindowClosed = false;
  const closeWindow = () => {
    hasWindowClosed = true;
    // Without a listener, a signal ends the process even while a handler blocks the event loop.
    for (const signal of SIGNALS) if (process.listenerCount(signal) === 1) process.off(signal, listener);
  };
  const listener = (signal: (typeof SIGNALS)[number]) => {
    // setImmediate lets the application's listeners run first, and the signals that are already pending arrive.
    if (hasWindowClosed) setImmediate(() => process.exit(128 + constants.signals[signal]));
    window ??= setTimeout(() => setImmediate(closeWindow), DUPLICATE_SIGNAL_WINDOW_MS);
    stop();
  };
  for (const signal of SIGNALS) process.on(signal, listener);
  return () => {
    clearTimeout(window);
    for (const signal of SIGNALS) process.off(signal, listener);
  };
}
