// The lab's commands for nodes and for the swarm as a whole.

import type { LabHost } from '../support.js'
import type { ContainerJson, NodeJson, Role, TaskJson } from './cluster-state.js'
import { pick } from './generator.js'
import { type Fault, VOLUMES } from './observations.js'
import type { NodeDriver, UserDriver } from './shared/driver.js'
import { REPLACEABLE_HOSTS } from './site.js'
import { inStack, STACK } from './stack.js'
import { hasEnded } from './state-checks.js'
import {
  expectEffect,
  PLACEMENT,
  powerLock,
  type StepContext,
  startAgain,
  tasksPath,
  victimOf,
  withLocks,
} from './step-context.js'

const DRAIN = ['node', 'update', '--availability', 'drain', '--wait']
const GRACEFULLY = ['--order', 'start-first', '--move-volumes']

interface SwarmInfo {
  readonly NodeID: string
  readonly LocalNodeState: string
  readonly ControlAvailable: boolean
}

export function nodeDriver(ctx: StepContext): NodeDriver {
  const { site, operator, declared, changes } = ctx
  return {
    // Without `--move-volumes`, the tasks of the node's volumes stop until it is active again.
    drain: (name, order) =>
      changes.observe([name, ...(order === 'start-first' ? VOLUMES : [])], async () => {
        await operator.require([...DRAIN, ...(order === 'start-first' ? GRACEFULLY : []), name])
        return tasksOn(ctx, name)
      }),
    activate: (name) =>
      changes.observe([name], () => operator.repeat(['node', 'update', '--availability', 'active', name])),
    setRole: (name, role) => setRole(ctx, name, role),
    withRole: (role) => Object.keys(declared.roles).filter((name) => declared.roles[name] === role),
    isManager: async (name) => (await swarmInfo(ctx, site.lab.host(name))).ControlAvailable,
    unreachable: async () =>
      (await nodes(ctx))
        .filter((n) => n.ManagerStatus?.Reachability === 'unreachable')
        .map((n) => n.Description.Hostname),
    changeMembers: (work) => withLocks(ctx, ['membership'], work),
    replaceHost: () => replaceHost(ctx),
    restartDaemon: (name) => restartDaemon(ctx, site.lab.host(name)),
    rebalance: () => rebalance(ctx),
  }
}

/** Scaling down, or the removal of a node, would remove the tasks that show the effect. */
async function rebalance(ctx: StepContext): Promise<string[] | null> {
  const { operator, declared } = ctx
  const before = await nodes(ctx)
  const { release } = declared
  const output = await operator.require(['swarm', 'rebalance'])
  const tasks = await operator.get<TaskJson[]>(tasksPath(inStack('app')))
  const kept = (await nodes(ctx)).filter((node) => before.some(({ ID }) => ID === node.ID))
  if (!release || declared.release !== release) return null
  return [...output.matchAll(/^shop_app\.(\d+): moved to (\w+)/gm)].flatMap(([line, slot, host]) => {
    const node = kept.find(({ Description }) => Description.Hostname === host)
    return !node || tasks.some((task) => task.Slot === Number(slot) && task.NodeID === node.ID) ? [] : line
  })
}

/** Removes a node as the manual describes, and lets its host join again in the same role. */
const replaceHost = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, [PLACEMENT], async () => {
    const { site, operator, declared, rng } = ctx
    const host = site.lab.host(pick(rng, REPLACEABLE_HOSTS))
    const role = declared.roles[host.name]!
    const { ID } = await operator.get<NodeJson>(`/nodes/${host.name}`)
    await ctx.changes.observe(VOLUMES, () => operator.repeat([...DRAIN, ...GRACEFULLY, host.name]))
    const left = await tasksOn(ctx, host.name)
    expectEffect(ctx, left.length === 0, `tasks run on ${host.name}: ${left}`)
    if (role === 'manager') await setRole(ctx, host.name, 'worker')
    const hasLeft = async (): Promise<boolean> => (await swarmInfo(ctx, host)).LocalNodeState === 'inactive'
    await change(ctx, hasLeft, () => operator.succeeds(['swarm', 'leave'], { host }))
    const isRemoved = async (): Promise<boolean> => !(await nodes(ctx)).some((node) => node.ID === ID)
    await change(ctx, isRemoved, () => operator.succeeds(['node', 'rm', '--force', ID]))
    await join(ctx, host, role)
    declared.roles[host.name] = role
  })

async function restartDaemon(ctx: StepContext, host: LabHost): Promise<void> {
  const { site, observations, timeline } = ctx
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

export const userDriver = ({ operator, declared: { users } }: StepContext): UserDriver => ({
  async create(name) {
    await operator.require(['user', 'create', name, '--role', 'deployer', '--stack', STACK])
    users[name] = true
  },
  async remove(name) {
    delete users[name]
    await operator.require(['user', 'rm', name])
    users[name] = false
  },
  exists: async (name) => (await operator.get<{ Name: string }[]>('/shoal/users')).some((user) => user.Name === name),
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

async function tasksOn(ctx: StepContext, name: string): Promise<string[]> {
  const { ID } = await ctx.operator.get<NodeJson>(`/nodes/${name}`)
  const tasks = await ctx.operator.get<TaskJson[]>('/tasks')
  return tasks.filter((task) => task.NodeID === ID && task.Status.State === 'running').map((task) => task.ID)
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
