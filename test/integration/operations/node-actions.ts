// The actions on nodes and on the swarm as a whole.
import { clock, type LabHost } from '../support.js'
import type { ContainerJson, NodeJson, Role, TaskJson } from './cluster-state.js'
import { pick } from './generator.js'
import { type Fault, VOLUMES } from './observations.js'
import { REPLACEABLE_HOSTS } from './site.js'
import { STACK } from './stack.js'
import { hasEnded } from './state-checks.js'
import { expectEffect, powerLock, type StepContext, startAgain, victimOf, withLocks } from './step-context.js'

const DRAIN = ['node', 'update', '--availability', 'drain', '--wait']
const GRACEFULLY = ['--order', 'start-first', '--move-volumes']

interface SwarmInfo {
  readonly NodeID: string
  readonly LocalNodeState: string
}

/** Without `--move-volumes`, the tasks of the node's volumes stop until it is active again. */
export async function drain(ctx: StepContext): Promise<void> {
  const { operator, rng, step, signal } = ctx
  const { name } = await victimOf(ctx)
  const flags = pick(rng, [[], GRACEFULLY])
  await withLocks(ctx, ['membership', ...VOLUMES], async () => {
    if (await operator.succeeds([...DRAIN, ...flags, name])) await expectDrained(ctx, name)
    await clock.sleep(Math.min(step.durationS, 20) * 1000, signal)
    await operator.repeat(['node', 'update', '--availability', 'active', name])
    const { Spec } = await operator.get<NodeJson>(`/nodes/${name}`)
    expectEffect(ctx, Spec.Availability === 'active', `the availability of ${name} is ${Spec.Availability}`)
  })
}

/** Promotes a worker and demotes a manager, in either order. */
export const swapRoles = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['membership'], async () => {
    const { declared, rng } = ctx
    const withRole = (role: Role): string[] =>
      Object.keys(declared.roles).filter((name) => declared.roles[name] === role)
    const victim = (await victimOf(ctx)).name
    const manager = declared.roles[victim] === 'manager' ? victim : pick(rng, withRole('manager'))
    const changes = [
      [pick(rng, withRole('worker')), 'manager'],
      [manager, 'worker'],
    ] as const
    for (const [name, role] of pick(rng, [changes, changes.toReversed()])) await setRole(ctx, name, role)
  })

/** Removes a node as the manual describes, and lets its host join again in the same role. */
export const replaceHost = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['membership', ...VOLUMES], async () => {
    const { site, operator, declared, rng } = ctx
    const host = site.lab.host(pick(rng, REPLACEABLE_HOSTS))
    const role = declared.roles[host.name]!
    const { ID } = await operator.get<NodeJson>(`/nodes/${host.name}`)
    await operator.repeat([...DRAIN, ...GRACEFULLY, host.name])
    await expectDrained(ctx, host.name)
    if (role === 'manager') await setRole(ctx, host.name, 'worker')
    const hasLeft = async (): Promise<boolean> => (await swarmInfo(ctx, host)).LocalNodeState === 'inactive'
    await change(ctx, hasLeft, () => operator.succeeds(['swarm', 'leave'], { host }))
    const isRemoved = async (): Promise<boolean> => !(await nodes(ctx)).some((node) => node.ID === ID)
    await change(ctx, isRemoved, () => operator.succeeds(['node', 'rm', '--force', ID]))
    await join(ctx, host, role)
    declared.roles[host.name] = role
  })

export async function restartDaemon(ctx: StepContext): Promise<void> {
  const { site, observations, timeline } = ctx
  const host = await victimOf(ctx)
  await withLocks(ctx, [powerLock(host)], async () => {
    const restart: Fault = { name: 'restart daemon', beganMs: Date.now(), endedMs: Infinity }
    observations.faults.push(restart)
    timeline.add(`restart daemon: ${host.name}`)
    await site.lab.stopDaemon(host).catch((e: Error) => {
      observations.violations.push({ check: 'command-end', atMs: Date.now(), message: e.message })
    })
    await startAgain(ctx, () => site.lab.startDaemon(host))
    restart.endedMs = Date.now()
  })
}

/** A prune may remove the stopped containers that were there before it, and nothing that the application needs. */
export const prune = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['prune'], async () => {
    const { operator } = ctx
    const host = await victimOf(ctx)
    const exited = `/containers/json?all=1&filters=${encodeURIComponent('{"status":["exited"]}')}`
    const ended = (await operator.get<TaskJson[]>('/tasks')).filter(hasEnded).map((task) => task.ID)
    const before = (await operator.get<ContainerJson[]>(exited, host))
      .filter((container) => ended.includes(container.Labels['com.docker.swarm.task.id'] ?? ''))
      .map((container) => container.Id)
    const { status, stdout } = await operator.run(['system', 'prune', '--all', '--volumes', '--all-nodes', '--force'])
    if (status !== 0 || !stdout.includes(`${host.name}:`)) return
    const left = (await operator.get<ContainerJson[]>(exited, host)).filter((c) => before.includes(c.Id))
    expectEffect(ctx, left.length === 0, `${host.name} still has ${left.length} stopped containers`)
  })

/** Creates a user, and removes the one before it. */
export const changeUsers = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['users'], async () => {
    const { operator, declared, step } = ctx
    const exists = async (name: string): Promise<boolean> =>
      (await operator.get<{ Name: string }[]>('/shoal/users')).some((user) => user.Name === name)
    const [old, name] = [declared.users[0], `user${step.seed}`]
    const create = ['user', 'create', name, '--role', 'deployer', '--stack', STACK]
    await change(
      ctx,
      () => exists(name),
      () => operator.succeeds(create),
    )
    declared.users.push(name)
    if (old === undefined) return
    await change(
      ctx,
      async () => !(await exists(old)),
      () => operator.succeeds(['user', 'rm', old]),
    )
    declared.users.shift()
  })

/** Repeats a command that is refused once it has had its effect, as it may have although it failed. */
function change(ctx: StepContext, isDone: () => Promise<boolean>, command: () => Promise<boolean>): Promise<void> {
  return ctx.operator.until(async () => {
    const hasSucceeded = await command()
    const hasEffect = await isDone()
    expectEffect(ctx, hasEffect || !hasSucceeded, 'its last command has had no effect')
    return hasEffect || hasSucceeded
  })
}

const nodes = ({ operator }: StepContext): Promise<NodeJson[]> => operator.get<NodeJson[]>('/nodes')

const swarmInfo = async ({ operator }: StepContext, host: LabHost): Promise<SwarmInfo> =>
  (await operator.get<{ Swarm: SwarmInfo }>('/info', host)).Swarm

async function expectDrained(ctx: StepContext, name: string): Promise<void> {
  const { ID } = await ctx.operator.get<NodeJson>(`/nodes/${name}`)
  const tasks = await ctx.operator.get<TaskJson[]>('/tasks')
  const left = tasks.filter((task) => task.NodeID === ID && task.Status.State === 'running')
  expectEffect(ctx, left.length === 0, `tasks run on ${name}: ${left.map((task) => task.ID)}`)
}

async function setRole(ctx: StepContext, name: string, role: Role): Promise<void> {
  await ctx.operator.repeat(['node', role === 'manager' ? 'promote' : 'demote', name])
  ctx.declared.roles[name] = role
  const { Spec } = await ctx.operator.get<NodeJson>(`/nodes/${name}`)
  expectEffect(ctx, Spec.Role === role, `${name} is a ${Spec.Role}`)
}

async function join(ctx: StepContext, host: LabHost, role: Role): Promise<void> {
  const { site, operator, declared, rng } = ctx
  const { JoinTokens } = await operator.get<{ JoinTokens: Record<'Manager' | 'Worker', string> }>('/swarm')
  const flags = ['--advertise-addr', host.address, '--token', JoinTokens[role === 'manager' ? 'Manager' : 'Worker']]
  const managers = site.lab.plan.hosts.filter(({ name }) => declared.roles[name] === 'manager')
  const hasJoined = async (): Promise<boolean> => {
    const { NodeID, LocalNodeState } = await swarmInfo(ctx, host)
    return LocalNodeState !== 'inactive' && (await nodes(ctx)).some((node) => node.ID === NodeID)
  }
  await change(ctx, hasJoined, () =>
    operator.succeeds(['swarm', 'join', ...flags, `${pick(rng, managers).address}:2377`], { host }),
  )
}
