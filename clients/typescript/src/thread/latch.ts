/** An event that happens at most once. Unlike racing a long-lived promise, a wait that times out leaks no memory. */
export class Latch {
  isSet = false;
  /** Each job has a latch, for which there is rarely a waiter. */
  #waiters: Set<() => void> | undefined;

  set(): void {
    this.isSet = true;
    this.#waiters?.forEach((wake) => wake());
  }

  /** Returns whether the event happened within the time. */
  wait(milliseconds = Infinity): Promise<boolean> {
    return new Promise((resolve) => {
      if (this.isSet) return resolve(true);
      const wake = () => {
        clearTimeout(timer);
        this.#waiters?.delete(wake);
        resolve(this.isSet);
      };
      const timer = milliseconds < Infinity ? setTimeout(wake, Math.max(0, milliseconds)) : undefined;
      (this.#waiters ??= new Set()).add(wake);
    });
  }
}
