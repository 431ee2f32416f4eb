// Why a replacement gets no node or no address.
import type { Task } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { nameOf } from '../ipam/networks.js'
import { remedyFor } from '../ipam/problems.js'
import { capacityOf, usedAbove } from '../ipam/usage.js'
import { stackOf } from '../objects/index.js'
import { filtersFor } from '../placement/filters.js'
import { reason } from './baseline.js'
import type { DryRun } from './dry-run.js'

/** By the name of the scheduler's filter. */
const REMEDIES: Readonly<Record<string, string>> = {
  ready: 'add a node, or bring one back that is down, drained or paused',
  resources: 'add a node, or lower the reservations of this or other services',
  plugins: 'install the plugin on another node',
  devices: 'give another node the device',
  constraints: 'make another node meet the constraints, as with `shoal node update --label-add`, or remove them',
  platform: 'add a node with that platform',
  hostPort: 'add a node on which the port is free, or publish it in ingress mode',
  maxReplicas: 'add a node, or raise --replicas-max-per-node',
  maxTasks: 'add a node',
  disk: 'free disk space on the other nodes',
  version: 'upgrade the other nodes',
}
const AFFINITY_REMEDY = 'change its labels shoal.placement.with and shoal.placement.avoid'

/** The scheduler's message, with what the node that lacks the least would need. */
export function placementReason({ planner, view }: DryRun, task: Task, message: string): Reason {
  const nodes = [...planner.nodes.values()]
  const [filters = ['ready']] = nodes
    .filter((node) => node.isReady)
    .map((node) => filtersFor(task, node).flatMap((filter) => (filter.fits(task, node) ? [] : filter.name)))
    .sort((a, b) => a.length - b.length || Number(a.includes('constraints')) - Number(b.includes('constraints')))
  if (filters.length === 0)
    return reason('volume', `a new task would wait: ${message}`, 'see `shoal volume ls --cluster`')
  const policy = nodes[0]!.policyOf(task)
  const related = [task.serviceId, ...(policy ? [...policy.requires, ...policy.requiredBy, ...policy.avoids] : [])]
  // The end of the message would name the services of other stacks.
  const isOwn = new Set(related.map((id) => stackOf(view.get('service', id)?.spec))).size === 1
  return reason(
    (['constraints', 'resources'] as const).find((kind) => filters.includes(kind)) ?? 'placement',
    `a new task would stay pending: ${isOwn ? message : message.split(': ')[0]}`,
    [...new Set(filters.map((name) => REMEDIES[name] ?? AFFINITY_REMEDY))].join('; and '),
  )
}

/** The tasks of a node that is down keep their addresses. */
export const addressReasons = ({ view }: DryRun, task: Task): Reason[] =>
  task.networks.flatMap((attachment) => {
    const network = view.get('network', attachment.network?.id ?? '')
    if (!network || usedAbove(network, view, capacityOf(network)) === null) return []
    return reason(
      'addresses',
      `network ${nameOf(network)} has too few free addresses for the new tasks`,
      remedyFor(view, network).remedy,
    )
  })
