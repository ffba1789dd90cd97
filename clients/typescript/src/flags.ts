// The state of a claimed job that both threads need. It is in shared memory, so it works while a handler blocks the
// event loop.

const [STATE, CANCELLATION, ACKED, SUSPECT, LENGTH] = [0, 1, 2, 3, 4];

const [WAITING, STARTED, SUCCEEDED, WITHDRAWN] = [0, 1, 2, 3];

/** After an `advisory` cancellation, a handler that has not noticed it keeps its own outcome. */
const CANCELLATIONS = [undefined, "final", "advisory"] as const;

export type Cancellation = (typeof CANCELLATIONS)[number];

export class Flags {
  readonly #values: Int32Array;
  readonly #offset: number;

  /** Returns the memory for the jobs of one claim. */
  static allocate(jobCount: number): Int32Array {
    return new Int32Array(new SharedArrayBuffer(jobCount * LENGTH * Int32Array.BYTES_PER_ELEMENT));
  }

  constructor(memory: Int32Array, jobIndex: number) {
    this.#values = memory;
    this.#offset = jobIndex * LENGTH;
  }

  /** Returns whether the handler may start. Of `start` and `withdraw`, only the first call succeeds. */
  start(): boolean {
    return Atomics.compareExchange(this.#values, this.#offset + STATE, WAITING, STARTED) === WAITING;
  }

  /** Returns whether the handler was kept from starting. */
  withdraw(): boolean {
    return Atomics.compareExchange(this.#values, this.#offset + STATE, WAITING, WITHDRAWN) === WAITING;
  }

  succeed(): void {
    Atomics.store(this.#values, this.#offset + STATE, SUCCEEDED);
  }

  get isRunning(): boolean {
    return Atomics.load(this.#values, this.#offset + STATE) === STARTED;
  }

  get hasSucceeded(): boolean {
    return Atomics.load(this.#values, this.#offset + STATE) === SUCCEEDED;
  }

  get isWithdrawn(): boolean {
    return Atomics.load(this.#values, this.#offset + STATE) === WITHDRAWN;
  }

  get cancellation(): Cancellation {
    return CANCELLATIONS[Atomics.load(this.#values, this.#offset + CANCELLATION)];
  }

  set cancellation(value: Cancellation) {
    Atomics.store(this.#values, this.#offset + CANCELLATION, CANCELLATIONS.indexOf(value));
  }

  /** While this is set, a lost lease does not cancel the job, because that is how a committed ack looks. */
  get isAcked(): boolean {
    return Atomics.load(this.#values, this.#offset + ACKED) === 1;
  }

  set isAcked(value: boolean) {
    Atomics.store(this.#values, this.#offset + ACKED, Number(value));
  }

  /** Records whether the job holds the suspect permit, and returns whether it did before. */
  swapHoldsPermit(value: boolean): boolean {
    return Atomics.exchange(this.#values, this.#offset + SUSPECT, Number(value)) === 1;
  }
}
