// Passes the worker's log entries to the application's callbacks or to the console.

export type Level = "info" | "warn" | "error";

export type Log = (level: Level, message: string, fields: Record<string, unknown>) => void;

export type Warn = (message: string, fields: Record<string, unknown>) => void;

/** Without `onLog`, entries of the level `info` are dropped unless `printsInfo` is set. */
export function createLog(onLog: Log | undefined, onWarning: Warn | undefined, printsInfo: boolean): Log {
  return (level, message, fields) => {
    try {
      if (onWarning && level !== "info") onWarning(message, fields);
      else if (onLog) onLog(level, message, fields);
      else if (level !== "info") console[level](`outbox-client: ${message}`, fields);
      else if (printsInfo) console.info(oneLine(message, fields));
    } catch (cause) {
      // A broken logger must not cost a job its outcome.
      console.error("outbox-client: cannot log an entry", { message, cause });
    }
  };
}

/** Passes on one entry per interval, and drops the others. */
export function limited(log: Log, intervalMs: number): Log {
  let dueAt = 0;
  return (...entry) => {
    if (performance.now() < dueAt) return;
    dueAt = performance.now() + intervalMs;
    log(...entry);
  };
}

export function oneLine(message: string, fields: Record<string, unknown>): string {
  return `outbox-client: ${message} ${JSON.stringify(fields)}`;
}

/** An application that runs the worker in the background may not await its promise until it shuts down. */
export function logFatal(log: Log, error: unknown): void {
  log("error", "stopping the worker after an error", { cause: messageOf(error) });
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
