import type { FastifyReply } from 'fastify'
import { type Shape, unknownFields } from './body.js'
import type { ApiModules } from './contract.js'

/** The longest list of names in a header, in characters. */
const NAMES_MAX = 500

/** The warning about a field that has no effect. */
export const ignoredText = (field: string): string => `${field} is not known to this engine and was ignored`

/**
 * Reports unknown body fields for responses without a warnings field: in the log, and in a `Warning` header with code
 * 299 (miscellaneous warning).
 */
export function warnUnknownFields(m: ApiModules, reply: FastifyReply, body: object, shape: Shape): void {
  const fields = unknownFields(body, shape)
  if (fields.length === 0) return
  const names = fields.join(', ').slice(0, NAMES_MAX)
  m.logger.warn('ignoring unknown request fields', { url: reply.request.url, fields: names })
  reply.header('Warning', `299 shoal "${ignoredText(names).replace(/[^ !#-[\]-~]/g, '?')}"`)
}
