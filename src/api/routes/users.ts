import type { FastifyInstance } from 'fastify'
import { type User, UserRequest, type UserResponse, UserRole } from '#proto'
import { forbidden, invalid, rfc3339 } from '../../common/index.js'
import type { AccessStatus } from '../../manager/index.js'
import { type Connections, ROLE_NAMES } from '../access/index.js'
import { type ShapeOf, strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { type Query, text } from '../query.js'

type Named = { Params: { name: string } }

interface AccessBody {
  readonly Names?: string[]
  readonly Port?: number
  readonly SSHOnly?: boolean
}
const ACCESS_BODY: ShapeOf<AccessBody> = { Names: 'string[]', Port: 'number', SSHOnly: 'boolean' }

interface UserBody {
  readonly Role?: string
  readonly Stacks?: string[]
  /** 0 for never. */
  readonly ExpiresInSeconds?: number
  readonly Disabled?: boolean
  readonly PublicKey?: string
}
const USER_BODY: ShapeOf<UserBody> = {
  Role: 'string',
  Stacks: 'string[]',
  ExpiresInSeconds: 'number',
  Disabled: 'boolean',
  PublicKey: 'string',
}

/** Users, and the managers' listeners for them (docs/api.md). */
export function registerUsers(app: FastifyInstance, m: ApiModules, connections: Connections): void {
  const access = () => m.cluster.features().access

  app.get('/shoal/whoami', async ({ caller }) => {
    if (!caller) return { User: '', Role: ROLE_NAMES[UserRole.ADMIN], Stacks: [], Expires: null }
    const users = access().directory.view().cluster()?.access?.users
    const Expires = expiryJson(users?.find((u) => u.name === caller.user))
    return { User: caller.user, Role: ROLE_NAMES[caller.role], Stacks: caller.stacks, Expires }
  })

  app.get('/shoal/access', async () => accessJson(await access().status()))

  app.post('/shoal/access/enable', async (request) => {
    const { Names, Port, SSHOnly } = strictObject<AccessBody>(request.body ?? {}, ACCESS_BODY, 'access')
    if (typeof Port === 'number' && (Port < 1 || Port > 65_535))
      throw invalid('badAccessSetting', `invalid port ${Port}: use 1 to 65535`)
    return accessJson(await access().enable({ names: Names ?? [], port: Port ?? 0, isSshOnly: SSHOnly ?? false }))
  })

  app.post('/shoal/access/disable', async (_, reply) => {
    await access().disable()
    return reply.code(204).send()
  })

  // The user is looked up with each later request, so that the client gets the reason for a refusal as a response.
  app.post('/shoal/access/bind', async (request, reply) => {
    if (request.caller)
      throw forbidden('alreadyBound', `this connection belongs to user ${request.caller.user}, and cannot change that`)
    const name = text(request.query as Query, 'user')
    if (name === '') throw invalid('noUser', 'the name of a user is required')
    connections.bind(request.raw.socket, name)
    return reply.code(204).send()
  })

  app.get('/shoal/users', async () => (await access().status()).users.map((user) => userJson(user, m.clock.now())))

  app.post('/shoal/users', async (request, reply) => {
    const body = strictObject<UserBody & { Name?: string }>(
      request.body ?? {},
      { ...USER_BODY, Name: 'string' },
      'user',
    )
    const created = await access().create(userRequest(body.Name ?? '', body))
    return reply.code(201).send(responseJson(created, m.clock.now()))
  })

  app.post<Named>('/shoal/users/:name/update', async (request) => {
    const body = strictObject<UserBody & { RevokeSSH?: boolean }>(
      request.body ?? {},
      { ...USER_BODY, RevokeSSH: 'boolean' },
      'user',
    )
    const update = { ...userRequest(request.params.name, body), revokesSsh: body.RevokeSSH ?? false }
    return responseJson(await access().update(update), m.clock.now())
  })

  app.delete<Named>('/shoal/users/:name', async (request, reply) => {
    await access().remove(request.params.name)
    return reply.code(204).send()
  })
}

const userRequest = (name: string, body: UserBody): UserRequest =>
  UserRequest.create({
    name,
    role: typeof body.Role === 'string' ? roleFrom(body.Role) : null,
    stacks: body.Stacks ?? [],
    lifetimeMs: typeof body.ExpiresInSeconds === 'number' ? body.ExpiresInSeconds * 1000 : null,
    isDisabled: body.Disabled ?? null,
    publicKey: Buffer.from(body.PublicKey ?? '', 'base64'),
  })

function roleFrom(name: string): UserRole {
  const role = [UserRole.VIEWER, UserRole.DEPLOYER, UserRole.ADMIN].find((r) => ROLE_NAMES[r] === name.toLowerCase())
  if (role === undefined)
    throw invalid('badRole', `invalid role ${JSON.stringify(name.slice(0, 80))}: use viewer, deployer or admin`)
  return role
}

const expiryJson = (user: User | undefined): string | null => (user?.expiresMs ? rfc3339(user.expiresMs) : null)

function userJson(user: User, nowMs: number): object {
  const isExpired = user.expiresMs !== 0 && nowMs >= user.expiresMs
  return {
    Name: user.name,
    Role: ROLE_NAMES[user.role],
    Stacks: user.stacks,
    Status: user.isDisabled ? 'disabled' : isExpired ? 'expired' : 'active',
    CreatedAt: rfc3339(user.createdMs),
    Expires: expiryJson(user),
    Fingerprint: user.fingerprint,
    SSHName: user.sshName || user.name,
  }
}

const responseJson = ({ user, certificate, caCert, host, hosts }: UserResponse, nowMs: number): object => ({
  ...userJson(user!, nowMs),
  ...(certificate && { Certificate: certificate, CACertificate: caCert, Host: host, Hosts: hosts }),
})

const accessJson = ({ isEnabled, port, names, users, listeners }: AccessStatus): object => ({
  Enabled: isEnabled,
  Port: port,
  Names: names,
  Users: users.length,
  Managers: listeners.map((l) => ({ NodeID: l.nodeId, Hostname: l.hostname, State: l.state, Error: l.error })),
})
