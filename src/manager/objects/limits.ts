import type { ServiceSpec } from '#proto'
import { badSpec } from './errors.js'
import { specPolicy } from './replicas.js'

// The limits of docs/reference/sizes.md, "Limits".

/** The most replicas of a service. It is also the most completions and concurrent tasks of a job. */
export const REPLICAS_MAX = 100_000
/** The most replicas and completions of all services together. */
export const CLUSTER_TASKS_MAX = 250_000
/** The most bytes of specification in all tasks of a service. Raft's log and snapshots have a copy for each task. */
export const SERVICE_TASK_BYTES_MAX = 256 * 1024 * 1024
/** The most ports that a service publishes. */
export const PORTS_MAX = 16_384
/** The scheduler gives a node at most this many tasks. Those of global services are placed beyond it. */
export const NODE_TASKS_MAX = 2000

/** The most replicas of a service, or the completions of a job. Global modes follow the nodes, and count as 0. */
export const requestedTasks = (spec: ServiceSpec | null): number =>
  specPolicy(spec)?.max ?? spec?.mode?.replicated?.replicas ?? spec?.mode?.replicatedJob?.totalCompletions ?? 0

/** @throws invalid if the data are larger than docker permits */
export function checkSize(kind: 'secret' | 'config', data: Uint8Array): void {
  const max = kind === 'secret' ? 500 * 1024 : 1000 * 1024
  if (data.length === 0 || data.length > max)
    throw badSpec(`${kind} data must be larger than 0 and less than ${max} bytes`)
}

/** The longest name of a service, network or volume: that of a DNS label. */
export const NAME_LENGTH_MAX = 63
