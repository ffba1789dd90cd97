// Locates the worker's thread. The module is CommonJS in both builds, because `import.meta` is a syntax error in one.

// A producer that bundles this package as an ES module has no `__dirname`, so it is read only when a worker runs.
// File tracers, such as that of Next.js, recognise this expression and keep the file with its imports.
export = (): string | undefined => (typeof __dirname === "string" ? __dirname + "/thread/main.js" : undefined);
