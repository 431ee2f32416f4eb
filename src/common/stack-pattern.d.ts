export declare const isStackPattern: (text: string) => boolean
/** `pattern` may also be a stack's name. "*" matches all stacks, and a pattern matches those that it includes. */
export declare const matchesStack: (pattern: string, stack: string) => boolean
export declare const matchesAnyStack: (patterns: readonly string[], stack: string) => boolean
/** Whether some stack matches both names or patterns. */
export declare const stacksOverlap: (a: string, b: string) => boolean
