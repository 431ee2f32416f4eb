// Finds the lines of a stack in the gateways' access log (docs/reference/gateway.md, "The access log"). Pure.

/** Whether the name of a stack can be a field of a line. The lines of any other stack belong to none. */
export const isLoggedStack = (stack: string): boolean => /^[A-Za-z0-9][\w.-]{0,127}$/.test(stack)

/**
 * Returns a regular expression for the lines of such a stack, in the syntax that JavaScript and PCRE share. It reads a line
 * from its start. Clients cannot write an unescaped quote, so they cannot imitate the field.
 */
export const stackLinePattern = (stack: string): string =>
  String.raw`^\S+ \S+ "(?:[^"\\]|\\.)*" (?:\S+ ){5}${stack.replaceAll('.', '\\.')} "`
