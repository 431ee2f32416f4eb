// Changes to the list of users. Pure.
import { type Cluster, User, type UserRequest, UserRole } from '#proto'
import { conflict, invalid, notFound } from '../../common/index.js'

/** Users are part of the cluster object, which is written as a whole. */
const USERS_MAX = 500
const STACKS_MAX = 100
const DAY_MS = 86_400_000
const DEFAULT_LIFETIME_MS = 365 * DAY_MS
const LIFETIME_MAX_DAYS = 3650
const USER_NAME = /^[a-z0-9][a-z0-9_.@-]{0,63}$/
const STACK_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}\*?$/

/** @throws notFound `userNotFound` */
export function findUser(users: readonly User[], name: string): User {
  const user = users.find((u) => u.name === name)
  if (!user) throw notFound('userNotFound', `user ${name} not found: see \`shoal user ls\``)
  return user
}

/** The user that a request to create one describes, without a key. */
export function newUser(users: readonly User[], request: UserRequest, nowMs: number): User {
  const { name } = request
  if (!USER_NAME.test(name))
    throw invalid(
      'badUserName',
      `invalid user name ${JSON.stringify(name.slice(0, 80))}: use up to 64 lower-case letters, digits and _.@-, beginning with a letter or digit`,
    )
  if (users.some((u) => u.name === name))
    throw conflict('userExists', `user ${name} already exists: change it with \`shoal user update ${name}\``)
  if (users.length >= USERS_MAX)
    throw invalid('tooManyUsers', `a cluster has at most ${USERS_MAX} users: remove one with \`shoal user rm\``)
  if (request.role === null) throw invalid('noRole', 'a role is required: --role viewer, deployer or admin')
  const createdMs = Math.floor(nowMs)
  return updatedUser(User.create({ name, createdMs, expiresMs: createdMs + DEFAULT_LIFETIME_MS }), request, nowMs)
}

/** The user after a request, with the same key. */
export function updatedUser(old: User, request: UserRequest, nowMs: number): User {
  const role = request.role ?? old.role
  return {
    ...old,
    role,
    stacks: stacksOf(role, request.stacks, old.stacks),
    expiresMs: request.lifetimeMs === null ? old.expiresMs : expiryOf(request.lifetimeMs, nowMs),
    isDisabled: request.isDisabled ?? old.isDisabled,
    isRestored: old.isRestored && request.isDisabled === null,
  }
}

function stacksOf(role: UserRole, given: readonly string[], old: readonly string[]): string[] {
  if (role === UserRole.ADMIN) {
    if (given.length > 0)
      throw invalid('adminWithStacks', 'an admin cannot be limited to stacks: omit --stack, or use --role deployer')
    return []
  }
  const stacks = [...new Set(given.length > 0 ? given : old)].sort()
  if (stacks.length === 0)
    throw invalid('noStacks', "a viewer or deployer needs stacks: give --stack NAME, or --stack '*' for all")
  if (stacks.length > STACKS_MAX)
    throw invalid('tooManyStacks', `a user has at most ${STACKS_MAX} stacks: use --stack '*' for all`)
  const bad = stacks.find((stack) => stack !== '*' && !STACK_NAME.test(stack))
  if (bad !== undefined)
    throw invalid(
      'badStackName',
      `invalid stack name ${JSON.stringify(bad.slice(0, 80))}: give a stack's name, a pattern with a final * such as 'pr-*', or '*' for all`,
    )
  return stacks.includes('*') ? ['*'] : stacks
}

function expiryOf(lifetimeMs: number, nowMs: number): number {
  if (lifetimeMs < 0 || lifetimeMs > LIFETIME_MAX_DAYS * DAY_MS)
    throw invalid('badExpiry', `the expiry must be within the next ${LIFETIME_MAX_DAYS} days, or "never"`)
  return lifetimeMs === 0 ? 0 : Math.floor(nowMs + lifetimeMs)
}

/** The cluster as a backup restores it. Nobody knows which of its users or keys were revoked after the backup. */
export function withUsersDisabled(cluster: Cluster): Cluster {
  if (!cluster.access) return cluster
  const users = cluster.access.users.map((u) => (u.isDisabled ? u : { ...u, isDisabled: true, isRestored: true }))
  return { ...cluster, access: { ...cluster.access, users, listeners: [] } }
}
