// The state of a claimed job that both threads need. It is in shared memory, so it works while a handler blocks the
// event loop.

const [STATE, CANCELLATION, ACKED, SUSPECT, LENGTH] = [0, 1, 2, 3, 4];

const [WAITING, STARTED, SUCCEEDED, WITHDRAWN] = [0, 1, 2, 3];

/** After an `advisory` cancellation, a handler that has not noticed it keeps its own outcome. */
const CANCELLATIONS = [undefined, "final", "advisory"] as const;

export type Cancellation = (typeof CANCELLATIONS)[number];

export class Flags {
  readonly #values: Int32Array;

  /** Returns the memory for the jobs of one claim. */
  static allocate(jobCount: number): SharedArrayBuffer {
    return new SharedArrayBuffer(jobCount * LENGTH * Int32Array.BYTES_PER_ELEMENT);
  }

  constructor(memory: SharedArrayBuffer, jobIndex: number) {
    this.#values = new Int32Array(memory, jobIndex * LENGTH * Int32Array.BYTES_PER_ELEMENT, LENGTH);
  }

  /** Returns whether the handler may start. Of `start` and `withdraw`, only the first call succeeds. */
  start(): boolean {
    return Atomics.compareExchange(this.#values, STATE, WAITING, STARTED) === WAITING;
  }

  /** Returns whether the handler was kept from starting. */
  withdraw(): boolean {
    return Atomics.compareExchange(this.#values, STATE, WAITING, WITHDRAWN) === WAITING;
  }

  succeed(): void {
    Atomics.store(this.#values, STATE, SUCCEEDED);
  }

  get isRunning(): boolean {
    return Atomics.load(this.#values, STATE) === STARTED;
  }

  get hasSucceeded(): boolean {
    return Atomics.load(this.#values, STATE) === SUCCEEDED;
  }

  get isWithdrawn(): boolean {
    return Atomics.load(this.#values, STATE) === WITHDRAWN;
  }

  get cancellation(): Cancellation {
    return CANCELLATIONS[Atomics.load(this.#values, CANCELLATION)];
  }

  set cancellation(value: Cancellation) {
    Atomics.store(this.#values, CANCELLATION, CANCELLATIONS.indexOf(value));
  }

  /** While this is set, a lost lease does not cancel the job, because that is how a committed ack looks. */
  get isAcked(): boolean {
    return Atomics.load(this.#values, ACKED) === 1;
  }

  set isAcked(value: boolean) {
    Atomics.store(this.#values, ACKED, Number(value));
  }

  /** Records whether the job holds the suspect permit, and returns whether it did before. */
  swapHoldsPermit(value: boolean): boolean {
    return Atomics.exchange(this.#values, SUSPECT, Number(value)) === 1;
  }
}
