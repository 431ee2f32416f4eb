// Users, grants and quotas name a stack, or several by a pattern: a prefix and a final "*", as in "pr-*".

export const isStackPattern = (text: string): boolean => text.endsWith('*')

/** `pattern` may also be a stack's name. "*" matches all stacks, and a pattern matches those that it includes. */
export const matchesStack = (pattern: string, stack: string): boolean =>
  isStackPattern(pattern) ? stack.startsWith(pattern.slice(0, -1)) : stack === pattern

export const matchesAnyStack = (patterns: readonly string[], stack: string): boolean =>
  patterns.some((pattern) => matchesStack(pattern, stack))

/** Whether some stack matches both names or patterns. */
export const stacksOverlap = (a: string, b: string): boolean => matchesStack(a, b) || matchesStack(b, a)
