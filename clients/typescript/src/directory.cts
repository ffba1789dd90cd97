// Locates this package's files. The module is CommonJS in both builds, because `import.meta` is a syntax error in one.

// A producer that bundles this package as an ES module has no `__dirname`, so it is read only when a worker runs.
export = (): string => __dirname;
