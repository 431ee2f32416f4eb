// How a route is audited, and what several rules of ../route-table.ts share.
import type { FastifyRequest } from 'fastify'
import { bool, list, type Query, text } from '../query.js'
import { bodyField } from './body-field.js'
import type { Flags } from './details.js'
import type { NamedObjects } from './report.js'

/** How a route is audited. The functions get a request that has not been validated yet. */
export interface AuditRule {
  /** "service update". The first word is the kind of the object that the path names. */
  readonly action: string
  /** Returns another action for some requests, if the route serves several commands. */
  readonly variant?: (request: FastifyRequest) => string | false
  /** Returns the objects of a request whose path has none. What the handler passes to `reportChanged` replaces them. */
  readonly objects?: (request: FastifyRequest) => NamedObjects
  /** The options that destroy data or change rights. Never one that can hold a secret. */
  readonly flags?: Flags
  /** Dry runs are not recorded. Only for routes that have one: any other would ignore the option, and make its change. */
  readonly isDryRun?: (request: FastifyRequest) => boolean
  /** Whether the connection is handed over to a process or another protocol, so that no response ends. */
  readonly isStream?: boolean
}

/** `stack deploy` compares a secret with its file by an update that cannot succeed. */
export const SECRET_COMPARE = 'secret compare'

export const hasDryRunField = ({ body }: FastifyRequest): boolean => bodyField(body, 'DryRun') === true
export const hasDryRunParameter = ({ query }: FastifyRequest): boolean => bool(query as Query, 'dryRun')

export const volumesInQuery = ({ query }: FastifyRequest): NamedObjects => ({
  kind: 'volume',
  names: list(query as Query, 'volume'),
})

export function restoredVolume({ query }: FastifyRequest): NamedObjects {
  const source = text(query as Query, 'volume')
  return { kind: 'volume', names: [text(query as Query, 'as') || source], source }
}

export const nodesInBody = ({ body }: FastifyRequest): NamedObjects => ({
  kind: 'node',
  names: [bodyField(body, 'Nodes')].flat().filter((name) => typeof name === 'string'),
})
