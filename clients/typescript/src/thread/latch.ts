/** An event that happens at most once. Unlike racing a long-lived promise, a wait that times out leaks no memory. */
export class Latch {
  isSet = false;
  readonly #waiters = new Set<() => void>();

  set(): void {
    this.isSet = true;
    for (const wake of this.#waiters) wake();
  }

  /** Returns whether the event happened within the time. */
  wait(milliseconds = Infinity): Promise<boolean> {
    return new Promise((resolve) => {
      if (this.isSet) return resolve(true);
      const wake = () => {
        clearTimeout(timer);
        this.#waiters.delete(wake);
        resolve(this.isSet);
      };
      const timer = milliseconds < Infinity ? setTimeout(wake, Math.max(0, milliseconds)) : undefined;
      this.#waiters.add(wake);
    });
  }
}
