import { ShoalError } from '../../common/index.js'
import type { BuildFile, SourceError, SourceRange } from '../graph.js'

export { dockerfileError } from '../dockerfile/errors.js'

/** Adds a source location to an error, unless it has one. */
export function withLocation(caught: unknown, file: BuildFile, range: SourceRange, before = ''): ShoalError {
  const { kind, code, message, fields } = ShoalError.from(caught)
  if (fields.source) return caught as ShoalError
  const source: SourceError = { file, ranges: [range] }
  return new ShoalError(kind, code, before + message, { ...fields, source }, { cause: caught })
}

/** Runs `fn`, and adds these lines to its errors. */
export function within<T>(file: BuildFile, range: SourceRange, fn: () => T, before = ''): T {
  try {
    return fn()
  } catch (caught) {
    throw withLocation(caught, file, range, before)
  }
}

/** The error without its location, since the parsed text is not in a file of the user. */
export function withoutLocation(caught: unknown): ShoalError {
  const { kind, code, message, fields } = ShoalError.from(caught)
  const { source: _, ...rest } = fields
  return new ShoalError(kind, code, message, rest, { cause: caught })
}
