// Why a replacement gets no node or no address.
import { MountType, type Task } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { listOf } from '../../common/list-of.js'
import { isOfProject } from '../../common/rules/listening.js'
import { isSystemMount, isWithin } from '../../common/rules/mount-paths.js'
import { shellWord } from '../../common/shell-word.js'
import { nameOf } from '../ipam/networks.js'
import { remedyFor } from '../ipam/problems.js'
import { capacityOf, usedAbove } from '../ipam/usage.js'
import { stackOf } from '../objects/index.js'
import { filtersFor } from '../placement/filters.js'
import { reason } from './baseline.js'
import type { DryRun } from './dry-run.js'

/** The remedy for a refusal, by the name of the scheduler's filter. */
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

/** The remedy for a project's task that absolute paths tie to one host; null for any other task. */
export function importRemedy({ spec, slot }: Task): string | null {
  const binds = (spec?.container?.mounts ?? []).filter(({ type }) => type === MountType.BIND)
  const paths = [...new Set(binds.map(({ source }) => source))].filter((path) => !isSystemMount(path))
  // The task of a global service has no slot.
  if (!isOfProject(spec) || !slot || paths.length === 0) return null
  const outermost = paths.filter((path) => !paths.some((other) => other !== path && isWithin(path, other)))
  const flags = outermost.map((path) => `--import ${shellWord(path)}`).join(' ')
  const advice = `in the project, run \`shoal protect ${flags}\` and deploy, which copies the host's files into a volume`
  const read = outermost.filter((path) => binds.every(({ source, readonly }) => readonly || !isWithin(source, path)))
  if (read.length === 0) return advice
  return `if the host itself updates ${listOf(read)}, as with certificates or logs, the service has to stay there, since a copy would get no later changes; otherwise, ${advice}`
}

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
    [
      ...new Set(
        filters.map((name) => (name === 'constraints' && importRemedy(task)) || (REMEDIES[name] ?? AFFINITY_REMEDY)),
      ),
    ].join('; and '),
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
