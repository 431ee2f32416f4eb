// The tables of `lab ls` and `lab watch`.

import type { NodeJson } from '../common/api/node.js'
import { RAFT_PATH, type RaftRow, type RaftStatusJson, raftTable } from '../common/api/raft.js'
import type { Clock } from '../common/clock.js'
import { ShoalError } from '../common/errors.js'
import { hostOf } from '../common/host-port.js'
import { call } from './api-client.js'
import type { Fault } from './faults.js'
import { Lab } from './lab.js'
import type { LabHost } from './plan.js'
import { simulatedStatus } from './simulated.js'
import { listSnapshots } from './snapshots.js'
import { lockedHosts } from './swarm.js'
import { impairmentTexts, listenText } from './values.js'

const QUERY = { timeoutMs: 3000 }

/** Null if the host is no manager, or does not answer. Other engines only tell the role. */
async function raftStatus(lab: Lab, host: LabHost): Promise<Partial<RaftStatusJson> | null> {
  if (!lab.isResponsive(host)) return null
  try {
    return await call<RaftStatusJson>(host.socket, 'GET', RAFT_PATH, QUERY).catch(async (e: unknown) => {
      if (!(e instanceof ShoalError) || e.fields.status !== 404) throw e
      const { Swarm } = await call<{ Swarm: { NodeID: string } }>(host.socket, 'GET', '/info', QUERY)
      const path = `/nodes/${Swarm.NodeID}`
      const { ManagerStatus } = await call<Required<NodeJson>>(host.socket, 'GET', path, QUERY)
      return { Role: ManagerStatus.Leader ? 'leader' : 'follower' }
    })
  } catch {
    return null
  }
}

/** Aligns the columns of rows. */
function table(rows: readonly (readonly string[])[]): string[] {
  const width = (column: number): number => Math.max(...rows.map((row) => row[column]!.length))
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(width(column)))
      .join('  ')
      .trimEnd(),
  )
}

const stateOf = (lab: Lab, host: LabHost): string => (lab.isFrozen(host) ? 'frozen' : lab.isUp(host) ? 'up' : 'down')

const routerText = ({ natAddress, privateAddress }: LabHost): string =>
  natAddress ? `nat:${natAddress}` : privateAddress ? `mapped:${privateAddress}` : ''

/** "partition", or "delay 80ms, loss 2%". */
export const effectText = ({ impairment }: Pick<Fault, 'impairment'>): string =>
  impairment === null
    ? 'partition'
    : Object.entries(impairmentTexts(impairment))
        .map((property) => property.join(' '))
        .join(', ')

export const endpointsText = ({ from, to, oneWay }: Pick<Fault, 'from' | 'to' | 'oneWay'>): string =>
  `${from.join(',')} ${oneWay ? '->' : '<->'} ${to.join(',')}`

/** The faults in force. Those with an ID are of the network. `raft` has each host's status, which a locked one lacks. */
async function faultLines(lab: Lab, raft: readonly (object | null)[]): Promise<string[]> {
  const withoutStatus = lab.plan.hosts.filter((_, i) => !raft[i])
  const rows = [
    ...lab.record.faults.map((f) => [String(f.id), endpointsText(f), effectText(f)]),
    ...lab.plan.hosts.filter((h) => lab.isFrozen(h)).map((h) => ['-', h.name, 'frozen']),
    ...lab.plan.hosts.filter((h) => !lab.isUp(h) && lab.isPoweredOn(h)).map((h) => ['-', h.name, 'daemon stopped']),
    ...(await lockedHosts(lab, withoutStatus, QUERY)).map((h) => ['-', h.name, 'locked']),
  ]
  return rows.length > 0 ? ['', ...table([['FAULT', 'HOSTS', 'EFFECT'], ...rows])] : []
}

function simulatedLines({ plan }: Lab): string[] {
  if (!plan.simulated) return []
  const { workers, ready, tasks } = simulatedStatus(plan)
  return ['', ...table([['SIMULATED', 'UP', 'READY', 'TASKS'], [plan.simulated, workers, ready, tasks].map(String)])]
}

/** The hosts, then whatever the lab has of simulated workers, faults, ports and snapshots. Scripts read the first six columns. */
export async function listLines(lab: Lab): Promise<string[]> {
  const { hosts, publish = [] } = lab.plan
  const raft = await Promise.all(hosts.map((h) => raftStatus(lab, h)))
  const optional = [
    ['SITE', ...hosts.map((h) => h.site ?? '')],
    ['ROUTER', ...hosts.map(routerText)],
    ['RAFT', ...raft.map((status) => status?.Role ?? '')],
  ].filter((column) => column.slice(1).some(Boolean))
  const rows = [
    ['HOST', 'ADDRESS', 'ROLE', 'STATE', 'PID', 'SOCKET'],
    ...hosts.map((h) => {
      const pid = lab.isUp(h) ? String(lab.daemonPid(h)) : '-'
      return [h.name, h.address, h.role, stateOf(lab, h), pid, `unix://${h.socket}`]
    }),
  ].map((row, i) => [...row, ...optional.map((column) => column[i] || '-')])
  const ports = publish.map((p) => [listenText(p), `${p.host ?? '*'}:${p.labPort}`])
  const snapshots = listSnapshots(lab.plan)
  return [
    ...table(rows),
    ...simulatedLines(lab),
    ...(await faultLines(lab, raft)),
    ...(ports.length > 0 ? ['', ...table([['PUBLISHED', 'TARGET'], ...ports])] : []),
    ...(snapshots.length > 0 ? ['', 'SNAPSHOT', ...snapshots] : []),
  ]
}

function labCells(name: string, clock: Clock): string[] | null {
  try {
    const lab = Lab.find(name, clock)
    if (!lab) return null
    const { hosts, subnet } = lab.plan
    const up = hosts.filter((h) => lab.isUp(h))
    return [lab.isRunning ? 'running' : 'stopped', `${up.length}/${hosts.length}`, subnet]
  } catch {
    // The other labs are still listed, and a command for this one names the cause.
    return ['unreadable', '-', '-']
  }
}

/** The table of these labs. That of the current context is marked. */
export function labLines(names: readonly string[], current: string | null, clock: Clock): string[] {
  const rows = names.flatMap((name) => {
    const cells = labCells(name, clock)
    return cells ? [[name, ...cells, name === current ? '*' : '']] : []
  })
  return table([['NAME', 'STATE', 'HOSTS', 'SUBNET', 'CURRENT'], ...rows])
}

/** Adds a last column with a time to the tables in these lines, so that each row still has it after a `grep`. */
export function withTime(lines: readonly string[], ms: number): string[] {
  const width = Math.max(...lines.map((line) => line.length))
  const time = new Date(ms).toISOString()
  return lines.map((line, i) => line && `${line.padEnd(width)}  ${lines[i - 1] ? time : 'TIME'}`)
}

/** Each manager's own view of Raft, then the faults. Unlike `swarm raft`, it reaches both sides of a partition. */
export async function raftLines(lab: Lab): Promise<string[]> {
  const { hosts } = lab.plan
  const raft = await Promise.all(hosts.map((h) => raftStatus(lab, h)))
  const rows = hosts.flatMap((host, i): RaftRow[] => {
    const status = raft[i]
    if (!status && host.role !== 'manager') return []
    const leader = hosts.find((h) => hostOf(status?.LeaderAddr ?? '') === h.address)?.name
    return [{ ...status, Hostname: host.name, State: stateOf(lab, host), Leader: leader }]
  })
  return [...table(raftTable(rows, ['LAST', 'APPLIED'])), ...(await faultLines(lab, raft))]
}
