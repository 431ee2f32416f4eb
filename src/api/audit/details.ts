// The details of audit entries: the options of a request that destroy data or change rights, as flags of its command.

import type { FastifyRequest } from 'fastify'
import { QUOTA_RESOURCES } from '../../common/rules/quota.js'
import { bool, type Query, text } from '../query.js'
import { bodyField } from './body-field.js'

const DAY_SECONDS = 86_400

/** Returns the flags of a request, which has not been validated yet. */
export type Flags = (request: Pick<FastifyRequest, 'body' | 'query'>) => string[]

/** Records these fields of the body: `WithData` as `--with-data`. */
export const bodyFlags =
  (...fields: string[]): Flags =>
  ({ body }) =>
    fields.flatMap((field) => flags(flagName(field), bodyField(body, field) || false))

/** Records these query parameters: `removeDamaged=1` as `--remove-damaged`, and `node=w1` as `--node w1`. */
export const queryFlags =
  (...parameters: string[]): Flags =>
  ({ query }) =>
    parameters
      .filter((name) => bool(query as Query, name))
      .flatMap((name) => {
        const value = text(query as Query, name)
        return flags(flagName(name), /^(1|true)$/i.test(value) || value)
      })

/** Like `queryFlags`, for numbers: `slot=1` as `--slot 1`. */
export const queryValues =
  (...parameters: string[]): Flags =>
  ({ query }) =>
    parameters.flatMap((name) => flags(name, Number(text(query as Query, name)) || false))

const flagName = (field: string): string =>
  field.replace(/(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])/g, '-').toLowerCase()

export const accessFlags: Flags = (request) => [
  ...flags('name', bodyField(request.body, 'Names')),
  ...bodyFlags('Port', 'SSHOnly')(request),
]

/** The flags of `gateway enable`. `DNSCredentials` is the name of a secret. */
export const gatewayFlags: Flags = (request) => [
  ...flags('constraint', bodyField(request.body, 'Constraints')),
  ...bodyFlags('DNSProvider', 'DNSCredentials')(request),
  ...flags('dns-domain', bodyField(request.body, 'DNSDomains')),
  ...flags('trusted-proxy', bodyField(request.body, 'TrustedProxies')),
]

/** The flags of `swarm update` that are not in its specification. The handler reports the others (swarm-changes.ts). */
export const swarmUpdateFlags: Flags = queryFlags('rotateWorkerToken', 'rotateManagerToken', 'rotateManagerUnlockKey')

export const containerRemovalFlags: Flags = (request) => [
  ...queryFlags('force')(request),
  ...flags('volumes', bool(request.query as Query, 'v')),
]

/** The flags of `volume restore`. With another destination they end in the source, as the command does. */
export const restoreFlags: Flags = (request) => {
  const query = request.query as Query
  const destination = text(query, 'as')
  const options = queryFlags('force', 'create', 'at', 'snapshot', 'point', 'target', 'node')(request)
  if (destination === '') return options
  return [...options, ...flags(bool(query, 'replace') ? 'into' : 'as', destination), text(query, 'volume')]
}

/** One flag for each value. */
const flags = (name: string, values: unknown): string[] =>
  [values].flat().flatMap((value) => {
    if (typeof value === 'string' || typeof value === 'number') return `--${name} ${value}`
    return value === true ? `--${name}` : []
  })

/** The digests of the packages that an upgrade installs. */
export const upgradeFlags: Flags = ({ body }) =>
  [bodyField(body, 'Packages')].flat().flatMap((entry) => flags('package', bodyField(entry, 'Digest')))

export const userFlags: Flags = ({ body }) => {
  const seconds = bodyField(body, 'ExpiresInSeconds')
  return [
    ...flags('role', bodyField(body, 'Role')),
    ...flags('stack', bodyField(body, 'Stacks')),
    ...flags('expires', typeof seconds === 'number' && lifetimeText(seconds)),
    ...flags('disable', bodyField(body, 'Disabled') === true),
    ...flags('enable', bodyField(body, 'Disabled') === false),
    ...flags('output', Boolean(bodyField(body, 'PublicKey'))),
    ...flags('revoke-ssh', bodyField(body, 'RevokeSSH')),
  ]
}

function lifetimeText(seconds: number): string {
  if (seconds === 0) return 'never'
  return seconds % DAY_SECONDS === 0 ? `${seconds / DAY_SECONDS}d` : `${seconds}s`
}

export const quotaFlags: Flags = ({ body }) => {
  const [constraints, isShared] = [bodyField(body, 'Constraints'), bodyField(body, 'Shared')]
  return [
    ...QUOTA_RESOURCES.flatMap(({ field, name, format }) => {
      const limit = bodyField(body, field)
      return flags(name, typeof limit === 'number' && (limit < 0 ? 'none' : format(limit)))
    }),
    ...flags('constraint', Array.isArray(constraints) && constraints.length === 0 ? 'none' : constraints),
    ...flags('scope', typeof isShared === 'boolean' && (isShared ? 'shared' : 'each')),
  ]
}

/** Whether a change of grants only removes some. */
export const isRevocation = (body: unknown): boolean =>
  grantFlags(body, 'Remove').length > 0 && grantFlags(body, 'Add').length === 0

export const allowFlags: Flags = ({ body }) => {
  const revoked = grantFlags(body, 'Remove')
  if (isRevocation(body)) return revoked
  return [...grantFlags(body, 'Add'), ...(revoked.length > 0 ? ['and revoke', ...revoked] : [])]
}

const grantFlags = (body: unknown, field: 'Add' | 'Remove'): string[] =>
  [bodyField(body, field)].flat().flatMap((grant) => {
    const kind = bodyField(grant, 'Kind')
    return typeof kind === 'string' ? flags(kind, bodyField(grant, 'Value')) : []
  })
