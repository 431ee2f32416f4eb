// Which rights a request gives or takes. Roles and grants are names, and no other record keeps them once they are revoked.

import type { FastifyRequest } from 'fastify'
import { QUOTA_RESOURCES } from '../../common/quota.js'
import { bodyField } from './body-field.js'

const DAY_SECONDS = 86_400

/** As flags of the command; empty for other requests. The body has not been validated yet. */
export function detailsOf({ body }: FastifyRequest, action: string): string {
  return (FLAGS.get(action)?.(body) ?? []).join(' ')
}

const FLAGS: ReadonlyMap<string, (body: unknown) => string[]> = new Map([
  ['user create', userFlags],
  ['user update', userFlags],
  ['stack quota set', quotaFlags],
  ['stack allow', allowFlags],
  ['stack revoke', (body) => grantFlags(body, 'Remove')],
  [
    'access enable',
    (body) => [
      ...flags('name', bodyField(body, 'Names')),
      ...flags('port', bodyField(body, 'Port')),
      ...flags('ssh-only', bodyField(body, 'SSHOnly')),
    ],
  ],
])

/** One flag for each value. */
const flags = (name: string, values: unknown): string[] =>
  [values].flat().flatMap((value) => {
    if (typeof value === 'string' || typeof value === 'number') return `--${name} ${value}`
    return value === true ? `--${name}` : []
  })

function userFlags(body: unknown): string[] {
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

function quotaFlags(body: unknown): string[] {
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

function allowFlags(body: unknown): string[] {
  const revoked = grantFlags(body, 'Remove')
  return [...grantFlags(body, 'Add'), ...(revoked.length > 0 ? ['and revoke', ...revoked] : [])]
}

export const grantFlags = (body: unknown, field: 'Add' | 'Remove'): string[] =>
  [bodyField(body, field)].flat().flatMap((grant) => {
    const kind = bodyField(grant, 'Kind')
    return typeof kind === 'string' ? flags(kind, bodyField(grant, 'Value')) : []
  })
