// Users, grants and quotas name a stack, or several by a pattern: a prefix and a final "*", as in "pr-*".
export const isStackPattern = (text) => text.endsWith('*');
/** `pattern` may also be a stack's name. "*" matches all stacks, and a pattern matches those that it includes. */
export const matchesStack = (pattern, stack) => isStackPattern(pattern) ? stack.startsWith(pattern.slice(0, -1)) : stack === pattern;
export const matchesAnyStack = (patterns, stack) => patterns.some((pattern) => matchesStack(pattern, stack));
/** Whether some stack matches both names or patterns. */
export const stacksOverlap = (a, b) => matchesStack(a, b) || matchesStack(b, a);
//# sourceMappingURL=stack-pattern.js.map