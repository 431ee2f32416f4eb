/** A template that cannot be parsed, or that fails with a value. */
export class TemplateError extends Error {
  override readonly name = 'TemplateError'

  /** The line of the template, from 1; 0 if it is not known. */
  line = 0
}

/** How deeply blocks, parentheses and template calls may be nested. This keeps the recursion within the stack. */
export const MAX_DEPTH = 400
