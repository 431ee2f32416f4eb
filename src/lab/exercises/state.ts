// What checks can know about a lab and its swarm.
import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import type { TaskJson } from '../../common/api/task.js'
import type { TimelineEntryJson } from '../../common/api/timeline.js'
import type { Direction } from '../faults.js'
import type { PowerChange } from '../record.js'

export const HOST_STATES = ['up', 'off', 'frozen', 'locked', 'stopped'] as const

export interface HostState {
  readonly name: string
  /** `stopped` is a host whose daemon does not answer. */
  readonly state: (typeof HOST_STATES)[number]
  /** Empty unless it is in a swarm. */
  readonly role: 'manager' | 'worker' | ''
}

export interface NetworkJson {
  readonly Id: string
  readonly Name: string
}

/** A secret or a config. Only a config has its data, in base64. */
export interface DataJson {
  readonly Spec: { readonly Name: string; readonly Data?: string }
}

/** The answers of the leader. */
export interface SwarmState {
  readonly cluster: {
    readonly CreatedAt: string
    readonly Spec: { readonly EncryptionConfig?: { AutoLockManagers?: boolean } }
  }
  readonly nodes: readonly NodeJson[]
  readonly services: readonly ServiceJson[]
  readonly tasks: readonly TaskJson[]
  readonly networks: readonly NetworkJson[]
  readonly secrets: readonly DataJson[]
  readonly configs: readonly DataJson[]
  readonly timeline: readonly TimelineEntryJson[]
}

export interface LabState {
  readonly hosts: readonly HostState[]
  readonly faults: readonly Direction[]
  readonly powerChanges: readonly PowerChange[]
  /** A text says why the swarm does not answer. */
  readonly swarm: SwarmState | string
  /** When the exercise's setup ended. */
  readonly startMs: number
  /** Runs a shell command in a container of a host. */
  exec(host: string, containerId: string, command: string): Promise<{ status: number; output: string }>
}

const HOST_TEXTS: Readonly<Record<HostState['state'], string>> = {
  up: 'is up',
  off: 'is off',
  frozen: 'is frozen',
  locked: 'is locked',
  stopped: 'has no daemon that answers',
}

/** "m1 is off". */
export const hostText = ({ name, state }: HostState): string => `${name} ${HOST_TEXTS[state]}`

/** Says why no manager of these hosts leads. */
export function whyNoLeader(hosts: readonly HostState[], isPartitioned: boolean): string {
  const causes = hosts.filter((host) => host.state !== 'up').map(hostText)
  if (causes.length === 0 && !hosts.some((host) => host.role === 'manager'))
    return hosts.some((host) => host.role) ? 'the swarm has no manager' : 'no host is in a swarm'
  if (isPartitioned) causes.push('the network is partitioned')
  const managers = hosts.filter((host) => host.role === 'manager').map((host) => host.name)
  const why = causes.join(', ') || `the remaining ones are ${managers.join(', ')}`
  return `the swarm has no leader, which takes more than half of its managers: ${why}`
}
