// Makes the swarm on a lab's hosts match the plan, through the Engine API.

import type { NodeJson } from '../common/api/node.js'
import type { TimelineJson } from '../common/api/timeline.js'
import { conflict, ShoalError, unavailable, unimplemented } from '../common/errors.js'
import { joinHostPort } from '../common/host-port.js'
import { shellWord } from '../common/shell-word.js'
import { call } from './api-client.js'
import { engineVersion, SHOALD, shoalCommand } from './binaries.js'
import type { Lab } from './lab.js'
import { type LabHost, type LabPlan, nodeLabels } from './plan.js'
import { settleAll, until } from './wait.js'

type Print = (line: string) => void

export const SWARM_PORT = 2377
/** Five years instead of 90 days, so that a stopped lab or an old snapshot starts without `swarm recover`. */
const CERT_EXPIRY_NS = 5 * 365 * 24 * 3600e9
/** The status of a refusal that another attempt does not change. */
const CONFLICT = 409
const QUERY = { timeoutMs: 15_000 }

interface SwarmInfo {
  readonly NodeID: string
  readonly LocalNodeState: string
  readonly ControlAvailable: boolean
  readonly Error: string
  readonly DataPath?: string
}

const swarmInfo = async (host: LabHost, query = QUERY): Promise<SwarmInfo> =>
  (await call<{ Swarm: SwarmInfo }>(host.socket, 'GET', '/info', query)).Swarm

const listNodes = (manager: LabHost): Promise<NodeJson[]> => call<NodeJson[]>(manager.socket, 'GET', '/nodes', QUERY)

const getNode = (manager: LabHost, id: string): Promise<NodeJson> =>
  call<NodeJson>(manager.socket, 'GET', `/nodes/${id}`, QUERY)

async function swarmInfos(lab: Lab, hosts: readonly LabHost[]): Promise<Map<string, SwarmInfo>> {
  const up = hosts.filter((h) => lab.isResponsive(h))
  return new Map(await Promise.all(up.map(async (h) => [h.name, await swarmInfo(h)] as const)))
}

/** Waits for one of these hosts to be a manager with a quorum. Null if none of them is a manager. */
export async function findManager(lab: Lab, hosts: readonly LabHost[]): Promise<LabHost | null> {
  const found = await until(
    'a manager has a quorum',
    lab.clock,
    async () => {
      const infos = await swarmInfos(lab, hosts)
      const managers = hosts.filter((h) => infos.get(h.name)?.ControlAvailable)
      const healthy = managers.find((h) => infos.get(h.name)!.Error === '')
      if (healthy) return { manager: healthy }
      if (managers[0]) throw new Error(infos.get(managers[0].name)!.Error)
      return [...infos.values()].every((info) => info.LocalNodeState !== 'pending') && { manager: null }
    },
    { timeoutS: 30 },
  )
  return found.manager
}

/** Changes a node's spec. An update that races with the node's own status reports is repeated. */
async function updateNode(
  lab: Lab,
  manager: LabHost,
  id: string,
  change: (spec: NodeJson['Spec']) => object,
): Promise<void> {
  await until(`node ${id} is updated`, lab.clock, async () => {
    const node = await getNode(manager, id)
    const body = { ...node.Spec, ...change(node.Spec) }
    if (JSON.stringify(body) !== JSON.stringify(node.Spec))
      await call(manager.socket, 'POST', `/nodes/${id}/update?version=${node.Version.Index}`, { body })
    return true
  })
}

async function setRole(lab: Lab, manager: LabHost, id: string, role: 'manager' | 'worker'): Promise<void> {
  await updateNode(lab, manager, id, () => ({ Role: role }))
  await until(`node ${id} is a ${role}`, lab.clock, async () => {
    const { ManagerStatus } = await getNode(manager, id)
    return role === 'manager' ? ManagerStatus?.Reachability === 'reachable' : !ManagerStatus
  })
}

/**
 * Creates the swarm if no host is in one, joins the hosts that are not, and sets roles and labels. Labels that `before`
 * had and the plan has not are removed. Hosts that are down are skipped. With `only`, other hosts stay as they are.
 */
export async function formSwarm(lab: Lab, before: LabPlan, print: Print, only?: LabHost): Promise<void> {
  const up = lab.plan.hosts.filter((h) => lab.isResponsive(h))
  const members = up.filter((h) => h.role !== 'none' && (only === undefined || h.name === only.name))
  const infos = await swarmInfos(lab, up)
  const isInactive = (h: LabHost): boolean => infos.get(h.name)!.LocalNodeState === 'inactive'
  const isNew = only === undefined && up.every((h) => h.role === 'none' || isInactive(h))
  let manager = isNew ? await initSwarm(lab.plan, members, print) : await findManager(lab, up)
  if (!manager) throw unavailable('noManager', 'no manager of the swarm is up: start one, then try again')
  await joinAll(
    lab,
    manager,
    members.filter((h) => h !== manager && isInactive(h)),
    print,
  )
  const ids = new Map([...(await swarmInfos(lab, members))].map(([name, info]) => [name, info.NodeID]))
  await waitForNodes(lab, manager, [...ids.values()])
  const nodes = await listNodes(manager)
  // Promotions come first, so that a manager is left.
  for (const role of ['manager', 'worker'] as const)
    for (const host of members.filter((h) => h.role === role)) {
      const id = ids.get(host.name)!
      if (nodes.find((n) => n.ID === id)?.Spec.Role === role) continue
      if (host === manager) manager = up.find((h) => h.role === 'manager') ?? manager
      await setRole(lab, manager, id, role)
      print(`${host.name} is a ${role} now`)
    }
  for (const host of members) {
    const old = nodeLabels(before.hosts.find((h) => h.name === host.name) ?? host)
    if (Object.keys({ ...old, ...nodeLabels(host) }).length === 0) continue
    await updateNode(lab, manager, ids.get(host.name)!, ({ Labels }) => ({
      Labels: {
        ...Object.fromEntries(Object.entries(Labels ?? {}).filter(([key]) => !(key in old))),
        ...nodeLabels(host),
      },
    }))
  }
}

const addresses = (host: LabHost): object => ({ ListenAddr: `0.0.0.0:${SWARM_PORT}`, AdvertiseAddr: host.address })

async function initSwarm(plan: LabPlan, hosts: readonly LabHost[], print: Print): Promise<LabHost | null> {
  const first = hosts.find((h) => h.role === 'manager')
  if (!first) return null
  const Spec = { CAConfig: { NodeCertExpiry: CERT_EXPIRY_NS } }
  const body = { ...addresses(first), Spec, DataPath: plan.dataPath ?? 'vxlan', DataPathMTU: plan.dataPathMtu }
  await call(first.socket, 'POST', '/swarm/init', { body })
  if ((plan.dataPath === 'wireguard' || plan.dataPathMtu) && !(await swarmInfo(first)).DataPath)
    throw unimplemented(
      'noDataPath',
      `the engine of ${first.name} ignores data-path and data-path-mtu: use a newer one`,
    )
  print(`${first.name} created the swarm`)
  return first
}

async function joinAll(lab: Lab, manager: LabHost, hosts: readonly LabHost[], print: Print): Promise<void> {
  if (hosts.length === 0) return
  const { JoinTokens } = await call<{ JoinTokens: Record<'Manager' | 'Worker', string> }>(
    manager.socket,
    'GET',
    '/swarm',
  )
  const join = async (host: LabHost): Promise<void> => {
    const JoinToken = host.role === 'manager' ? JoinTokens.Manager : JoinTokens.Worker
    const BehindNAT = host.natAddress ? true : undefined
    const body = {
      ...addresses(host),
      RemoteAddrs: [joinHostPort({ host: manager.address, port: SWARM_PORT })],
      JoinToken,
      BehindNAT,
    }
    // On a busy machine a join can time out, and may still complete in the background.
    const outcome = await until(`${host.name} has joined the swarm`, lab.clock, () =>
      call(host.socket, 'POST', '/swarm/join', { body }).then(
        () => 'joined',
        async (e: unknown) => {
          if ((await swarmInfo(host)).LocalNodeState === 'active') return 'joined'
          if (e instanceof ShoalError && e.fields.status === CONFLICT) return e
          throw e
        },
      ),
    )
    if (outcome instanceof ShoalError) throw outcome
    print(`${host.name} joined`)
  }
  // Shoal's leader adds a manager as a learner, which the quorum does not count. In dockerd it votes at once.
  const hasLearners = lab.plan.hosts.every((h) => engineVersion(h.engine ?? lab.record.engine.path) !== '')
  const sequential = hosts.filter((h) => h.role === 'manager' && !hasLearners)
  const joinSequentially = async (): Promise<void> => {
    for (const host of sequential) await join(host)
  }
  await settleAll([joinSequentially(), ...hosts.filter((h) => !sequential.includes(h)).map(join)])
}

async function waitForNodes(lab: Lab, manager: LabHost, ids: readonly string[]): Promise<void> {
  await until('all nodes are ready', lab.clock, async () => {
    const nodes = await listNodes(manager)
    const isReady = (n?: NodeJson): boolean =>
      n?.Status.State === 'ready' && (n.ManagerStatus?.Reachability ?? 'reachable') === 'reachable'
    const late = ids.filter((id) => !isReady(nodes.find((n) => n.ID === id)))
    if (late.length === 0) return true
    throw new Error(
      `not ready: ${late.map((id) => nodes.find((n) => n.ID === id)?.Description?.Hostname ?? id).join(', ')}`,
    )
  })
}

/** Returns the hosts whose manager waits for the unlock key. */
export async function lockedHosts(lab: Lab, hosts: readonly LabHost[], query = QUERY): Promise<LabHost[]> {
  const infos = await Promise.all(
    hosts.map((h) => (lab.isResponsive(h) ? swarmInfo(h, query).catch(() => null) : null)),
  )
  return hosts.filter((_, i) => infos[i]?.LocalNodeState === 'locked')
}

/** Says how to unlock the hosts. */
export function lockedText(locked: readonly LabHost[]): string {
  const subject = `${locked.map((h) => h.name).join(', ')} ${locked.length === 1 ? 'is' : 'are'}`
  const commands = locked.map((h) => `\n  ${shoalCommand()} -H ${shellWord(`unix://${h.socket}`)} swarm unlock`)
  return `${subject} locked by autolock; enter the unlock key with:${commands.join('')}`
}

/** Whether most managers are up and not locked, and the network has no partition. */
export function canRecover(lab: Lab, locked: readonly LabHost[] = []): boolean {
  const managers = lab.plan.hosts.filter((h) => h.role === 'manager')
  const hasQuorum =
    managers.filter((h) => lab.isResponsive(h) && !locked.some(({ name }) => name === h.name)).length >
    managers.length / 2
  return hasQuorum && !lab.record.faults.some((f) => f.impairment === null || f.impairment.lossPercent === 100)
}

/**
 * Waits until the swarm, if there is one, has a leader and these hosts are ready in it. Returns at once if the lab has
 * faults that may prevent that.
 *
 * @throws conflict `locked` if one of these hosts is locked, or a manager that the quorum needs
 */
export async function waitForSwarm(lab: Lab, hosts: readonly LabHost[]): Promise<void> {
  const locked = await lockedHosts(lab, lab.plan.hosts)
  const canElect = canRecover(lab, locked)
  const unlocked = hosts.filter((host) => !locked.some(({ name }) => name === host.name))
  if (canElect) await waitForMembers(lab, unlocked)
  if (unlocked.length < hosts.length || (!canElect && canRecover(lab))) throw conflict('locked', lockedText(locked))
}

async function waitForMembers(lab: Lab, hosts: readonly LabHost[]): Promise<void> {
  const manager = await findManager(lab, lab.plan.hosts)
  if (!manager) return
  const known = (await listNodes(manager)).map((n) => n.ID)
  const ids = [...(await swarmInfos(lab, hosts)).values()].map((info) => info.NodeID)
  await waitForNodes(
    lab,
    manager,
    ids.filter((id) => known.includes(id)),
  )
}

/**
 * Waits until the node of a host that was switched on at `sinceMs` has registered again. After a short outage it is listed
 * as ready before that, but gets no tasks. Only the timeline shows the difference, and other engines may have none.
 */
export async function waitUntilRegistered(lab: Lab, host: LabHost, sinceMs: number): Promise<void> {
  const { hosts } = lab.plan
  if (hosts.some((h) => (h.engine ?? lab.record.engine.path) !== SHOALD)) return
  const manager = canRecover(lab, await lockedHosts(lab, hosts)) && (await findManager(lab, hosts))
  if (!manager) return
  const { NodeID } = await swarmInfo(host)
  if (!(await listNodes(manager)).some(({ ID }) => ID === NodeID)) return
  const hasRegistered = async (): Promise<boolean> =>
    (await call<TimelineJson>(manager.socket, 'GET', '/shoal/timeline', QUERY)).Entries.some(
      ({ Message, Nodes, LastTime }) =>
        Message === 'was rebooted' && Nodes.some(({ ID }) => ID === NodeID) && Date.parse(LastTime) >= sinceMs,
    )
  await until(`${host.name} has registered with the swarm`, lab.clock, hasRegistered, { timeoutS: 30 })
}

/** Takes a host out of the swarm that the other hosts are in, if there is one. The host may be down. */
export async function leaveSwarm(lab: Lab, host: LabHost, staying: readonly LabHost[]): Promise<void> {
  const own = lab.isResponsive(host) ? await swarmInfo(host) : null
  if (own?.LocalNodeState === 'inactive') return
  const manager = await findManager(lab, staying)
  if (!manager) {
    if (!own && !lab.plan.swarm) return
    throw unavailable(
      'noManager',
      `cannot remove ${host.name} from the swarm: no other manager is up; start or promote one`,
    )
  }
  const nodes = (await listNodes(manager)).filter((n) =>
    own ? n.ID === own.NodeID : n.Description?.Hostname === host.name,
  )
  for (const node of nodes) if (node.ManagerStatus) await setRole(lab, manager, node.ID, 'worker')
  if (own) await call(host.socket, 'POST', '/swarm/leave?force=1', { timeoutMs: 120_000 })
  for (const node of nodes) await call(manager.socket, 'DELETE', `/nodes/${node.ID}?force=1`)
}
