// Asks a lab's daemons for the state that checks judge. Hosts and a swarm that do not answer are part of that state.
import { TIMELINE_LIMIT_MAX, type TimelineJson } from '../../common/api/timeline.js'
import { call } from '../api-client.js'
import { directions } from '../faults.js'
import type { Lab } from '../lab.js'
import type { LabHost } from '../plan.js'
import { type HostState, type LabState, type SwarmState, whyNoLeader } from './state.js'

const QUERY = { timeoutMs: 20_000 }

const get = <T>(host: LabHost, path: string): Promise<T> => call<T>(host.socket, 'GET', path, QUERY)

interface HostAnswer extends HostState {
  readonly host: LabHost
  /** Set if it takes itself for the leader. */
  readonly leaderTerm?: number
}

async function askHost(lab: Lab, host: LabHost): Promise<HostAnswer> {
  const silent = { host, name: host.name, role: '' } as const
  if (!lab.isPoweredOn(host)) return { ...silent, state: 'off' }
  if (lab.isFrozen(host)) return { ...silent, state: 'frozen' }
  const raft = await get<{ Role: string; Term: number }>(host, '/shoal/node/raft').catch(() => null)
  // Unlike /info, this does not wait for a leader.
  if (raft) return { ...silent, state: 'up', role: 'manager', ...(raft.Role === 'leader' && { leaderTerm: raft.Term }) }
  type Info = { Swarm: { LocalNodeState: string; ControlAvailable: boolean } }
  const info = await get<Info>(host, '/info').catch(() => null)
  if (!info) return { ...silent, state: 'stopped' }
  const { LocalNodeState, ControlAvailable } = info.Swarm
  if (LocalNodeState === 'locked') return { ...silent, state: 'locked', role: 'manager' }
  // A manager of another engine, which has no route for Raft, forwards to its leader.
  if (ControlAvailable) return { ...silent, state: 'up', role: 'manager', leaderTerm: 0 }
  return { ...silent, state: 'up', role: LocalNodeState === 'inactive' ? '' : 'worker' }
}

async function askLeader(leader: LabHost): Promise<SwarmState> {
  const list = <K extends keyof SwarmState>(path: K): Promise<SwarmState[K]> => get(leader, `/${path}`)
  const [cluster, nodes, services, tasks, networks, secrets, configs, timeline] = await Promise.all([
    get<SwarmState['cluster']>(leader, '/swarm'),
    list('nodes'),
    get<SwarmState['services']>(leader, '/services?status=1'),
    list('tasks'),
    list('networks'),
    list('secrets'),
    list('configs'),
    get<TimelineJson>(leader, `/shoal/timeline?limit=${TIMELINE_LIMIT_MAX}`).then(
      ({ Entries }) => Entries,
      () => [],
    ),
  ])
  return { cluster, nodes, services, tasks, networks, secrets, configs, timeline }
}

async function execIn(host: LabHost, containerId: string, command: string): ReturnType<LabState['exec']> {
  const body = { Cmd: ['sh', '-c', command], AttachStdout: true, AttachStderr: true, Tty: true }
  const { Id } = await call<{ Id: string }>(host.socket, 'POST', `/containers/${containerId}/exec`, { ...QUERY, body })
  const output = await call<string | null>(host.socket, 'POST', `/exec/${Id}/start`, { ...QUERY, body: { Tty: true } })
  const { ExitCode } = await get<{ ExitCode: number }>(host, `/exec/${Id}/json`)
  return { status: ExitCode, output: output ?? '' }
}

export async function observe(lab: Lab, startMs: number): Promise<LabState> {
  const hosts = await Promise.all(lab.plan.hosts.map((host) => askHost(lab, host)))
  const faults = directions(lab.record.faults, lab.plan.hosts)
  // A student may have made a second swarm on a worker, and a leader that is cut off does not know it at once.
  const isPlanned = ({ host }: HostAnswer): number => Number(host.role === 'manager')
  const [leader] = hosts
    .filter((host) => host.leaderTerm !== undefined)
    .sort((a, b) => isPlanned(b) - isPlanned(a) || b.leaderTerm! - a.leaderTerm!)
  const isPartitioned = faults.some((fault) => fault.isPartitioned)
  const swarm = leader
    ? await askLeader(leader.host).catch((e: Error) => e.message.replace(/^GET \S+/, `${leader.name}:`))
    : whyNoLeader(hosts, isPartitioned)
  const { powerChanges = [] } = lab.record
  const exec: LabState['exec'] = (host, id, command) => execIn(lab.host(host), id, command)
  return { hosts, faults, powerChanges, swarm, startMs, exec }
}
