// Stops a worker at the first signal, and ends the process at the second. The application's own listeners keep
// receiving both. If it has none, the first signal also ends the process once the worker's caller has cleaned up.

import { constants } from "node:os";

import { afterCleanUp } from "./clean-up.js";
import type { Log } from "./log.js";
import { shared } from "./shared.js";

const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** nodemon restarts a program with it. It repeats the signal when the engine has exited, so that is no second signal. */
const RESTART_SIGNAL = "SIGUSR2";

export const SIGNALS = [...STOP_SIGNALS, RESTART_SIGNAL] as const;

/** npm and other launchers forward a signal that the process also gets directly, so one Ctrl-C can arrive twice. */
const DUPLICATE_SIGNAL_WINDOW_MS = 500;

/** Returns the function to call just before `run` settles. */
export function handleSignals(stop: () => void, log: Log): () => void {
  // The listeners of the workers, of either build, that are still running or whose callers are cleaning up.
  const workers = shared("signalListeners", new Set<unknown>());
  let window: NodeJS.Timeout | undefined;
  let hasWindowClosed = false;
  /** The signal that would have ended the process if it had no worker. */
  let fatalSignal: NodeJS.Signals | undefined;
  const closeWindow = () => {
    hasWindowClosed = true;
    // Without a listener, a signal ends the process even while a handler blocks the event loop.
    for (const signal of STOP_SIGNALS) if (process.listenerCount(signal) === 1) process.off(signal, listener);
  };
  const listener = (signal: NodeJS.Signals) => {
    const hasOtherListener = process.listeners(signal).some((other) => !workers.has(other));
    if (hasOtherListener && signal === RESTART_SIGNAL) {
      // The application uses it, for example to reopen its log. Libraries such as signal-exit act only on a signal that
      // has no other listener, so this one is absent while they run.
      process.off(signal, listener);
      return process.nextTick(() => process.prependListener(signal, listener));
    }
    // setImmediate lets the application's listeners run first, and the signals that are already pending arrive.
    if (hasWindowClosed && signal !== RESTART_SIGNAL) setImmediate(() => process.exit(exitCode(signal)));
    if (!window && !hasOtherListener) fatalSignal = signal;
    window ??= setTimeout(() => setImmediate(closeWindow), DUPLICATE_SIGNAL_WINDOW_MS);
    stop();
  };
  workers.add(listener);
  // It runs first, because a listener that was added with `once` is removed when it runs.
  for (const signal of SIGNALS) process.prependListener(signal, listener);
  return () => {
    clearTimeout(window);
    for (const signal of STOP_SIGNALS) process.off(signal, listener);
    const leave = () => {
      process.off(RESTART_SIGNAL, listener);
      workers.delete(listener);
    };
    const signal = fatalSignal;
    if (!signal) return leave();
    afterCleanUp(() => {
      leave();
      if (workers.size > 0 || process.listenerCount(signal) > 0) return;
      const cause = "servers, connections or timers are still open; close them after Worker.run to exit sooner";
      log("warn", "ending the process after a signal", { signal, cause });
      process.kill(process.pid, signal);
      // The first process of a container ignores a signal that has no listener.
      process.exit(exitCode(signal));
    });
  };
}

function exitCode(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}
