import type { FastifyReply } from 'fastify'
import { type Shape, unknownFields } from './body.js'
import type { ApiModules } from './contract.js'

/** The longest list of names in a header, in characters. */
const NAMES_MAX = 500
/** The most warnings about unknown fields in one response. */
const WARNINGS_MAX = 20

/** The warning about a field that has no effect. */
export const ignoredText = (field: string): string => `${field} is not known to this engine and was ignored`

/** Clients in Go send every field that they know, with its zero value if it is not set. */
export const isSet = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).some(isSet) : Boolean(value)

/** A warning for each field that is set and that the table does not have. */
export const unknownFieldWarnings = (body: object, shape: Shape): string[] =>
  unknownFields(body, shape, '', isSet)
    .slice(0, WARNINGS_MAX)
    .map((field) => ignoredText(field.slice(0, NAMES_MAX)))

/** Adds a `Warning` header with code 299 (miscellaneous warning), for responses without a field for warnings. */
export function warnInHeader(reply: FastifyReply, text: string): void {
  reply.header('Warning', `299 shoal "${text.replace(/[^ !#-[\]-~]/g, '?')}"`)
}

/**
 * Reports unknown body fields for responses without a warnings field: in the log, and in a `Warning` header with code
 * 299 (miscellaneous warning).
 */
export function warnUnknownFields(m: ApiModules, reply: FastifyReply, body: object, shape: Shape): void {
  const fields = unknownFields(body, shape)
  if (fields.length === 0) return
  const names = fields.join(', ').slice(0, NAMES_MAX)
  m.logger.warn('ignoring unknown request fields', { url: reply.request.url, fields: names })
  warnInHeader(reply, ignoredText(names))
}
