/** Returns the process's one value with this name. An application can load both the ES module and the CommonJS build. */
export function shared<T>(name: string, initial: T): T {
  return ((globalThis as Record<symbol, T>)[Symbol.for(`outbox-client.${name}`)] ??= initial);
}
