// Converts SQL for libraries that have their own placeholders, and also look for them inside quoted names.

/** Replaces each placeholder with `placeholder(position)`, starting at 1, and each quoted text with `escape(text)`. */
export function convertPlaceholders(
  sql: string,
  placeholder: (position: number) => string,
  escape: (quoted: string) => string,
): string {
  let position = 0;
  return sql.replace(/("[^"]*"|'[^']*'|`[^`]*`)|\$\d+|\?/g, (_, quoted?: string) =>
    quoted === undefined ? placeholder(++position) : escape(quoted),
  );
}
