// Reports the projects whose services need a node that has left. Pure.
import { type Node, NodeAvailability, NodeState, type Service } from '#proto'
import { listText } from '../../common/rules/incidents.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import {
  hostnameOf,
  matchesConstraints,
  millis,
  parseConstraint,
  serviceConstraints,
  volumeJobId,
} from '../objects/index.js'
import { isStopped } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import type { VolumeIndex } from '../volume-model/index.js'
import {
  hasLeft,
  mountedPaths,
  ownConstraints,
  type PathBinding,
  pathBindings,
  REPLACES_LABEL,
  successorOf,
} from '../volume-model/index.js'
import type { Problem } from './contract.js'
import { serviceOutage, volumeOutage } from './problem-key.js'
import { projectOf } from './projects.js'

const NODE_LABEL = 'node.labels.'

/** A problem of the kind project_node_missing, with the services that it keeps down. */
export interface MissingNodeProblem extends Problem {
  readonly services: readonly Service[]
}

/** Finds absolute paths whose node has left, and services from before a rebuild whose constraints no node meets. */
export function missingNodeProblems(view: ReadView): MissingNodeProblem[] {
  const lost = pathBindings(view).filter((binding) => hasLeft(view, binding) && binding.services.some(isMeantToRun))
  const bound = new Set(lost.flatMap(({ services }) => services))
  const rebuiltMs = view.list('backupJob').reduce((ms, job) => Math.max(ms, job.rebuiltMs), 0)
  const present = view.list('node').filter(({ status }) => !status?.isLostInRebuild)
  const unplaced = (rebuiltMs > 0 ? view.list('service') : []).filter(
    (service) =>
      projectOf(service) &&
      isMeantToRun(service) &&
      !bound.has(service) &&
      millis(service.updateStatus?.startedAt ?? service.meta?.createdAt ?? null) < rebuiltMs &&
      !present.some((node) => matchesConstraints(serviceConstraints(service), node)),
  )
  return [
    ...lost.map((binding) => {
      const { stack, hostname, services } = binding
      const cause = `needs ${listText(mountedPaths(binding))} of ${hostname}, which has left the swarm`
      return problemOf({ stack, id: binding.nodeId || hostname, services, cause, ...pathRemedy(view, binding, lost) })
    }),
    ...unplaced.map((service) => {
      const constraints = serviceConstraints(service)
      const cause = `has no node that meets the constraints of ${nameOf(service)}: ${constraints.join(', ')}`
      return problemOf({
        stack: projectOf(service),
        id: service.id,
        services: [service],
        cause,
        ...constraintRemedy(view, constraints),
      })
    }),
  ]
}

/** Returns the problem that keeps the restore of a project's volume from getting a node, if there is one. */
export function restoreObstacle(view: ReadView, index: VolumeIndex, name: string): MissingNodeProblem | undefined {
  const run = view.get('backupJob', volumeJobId(name))?.runs.at(-1)
  if (!run?.restore || run.ended || run.nodeId !== '') return undefined
  const users = index.services(name)
  return missingNodeProblems(view).find(({ services }) => users.some(({ service }) => services.includes(service)))
}

const nameOf = ({ spec }: Service): string => spec?.annotations?.name ?? ''
const isMeantToRun = (service: Service): boolean => !service.pendingDelete && !isStopped(service)

function problemOf({
  stack,
  id,
  ...fields
}: Pick<MissingNodeProblem, 'services' | 'cause'> & Remedy & Record<'stack' | 'id', string>): MissingNodeProblem {
  return {
    kind: 'project_node_missing',
    subject: { type: 'stack', name: stack, id: `${stack}/${id}` },
    needsOperator: true,
    aliases: fields.services.map(nameOf).flatMap((name) => [serviceOutage(name), volumeOutage(name)]),
    ...fields,
  }
}

const availableNodes = (view: ReadView): Node[] =>
  view
    .list('node')
    .filter(
      ({ status, spec }) => status?.state === NodeState.NODE_READY && spec?.availability === NodeAvailability.ACTIVE,
    )

/** Returns the argument by which a command finds the node. */
const referenceOf = (view: ReadView, node: Node): string =>
  view.list('node').some((other) => other !== node && hostnameOf(other) === hostnameOf(node))
    ? node.id
    : hostnameOf(node)

/** Returns the step that gives the paths another node. `lost` are all bindings whose nodes have left. */
function pathRemedy(view: ReadView, binding: PathBinding, lost: readonly PathBinding[]): Remedy {
  const constraints = ownConstraints(binding)
  const successor = successorOf(view, binding)
  const node = [successor ?? [], availableNodes(view)].flat().find((other) => matchesConstraints(constraints, other))
  if (!node) return constraintRemedy(view, constraints)
  const paths = listText(mountedPaths(binding))
  // After a rebuild on one host, one command replaces all of the project's hosts.
  const others = lost.filter(
    (other) =>
      other.stack === binding.stack && !successorOf(view, other) && matchesConstraints(ownConstraints(other), node),
  )
  const names = new Set([binding, ...(successor ? [] : others)].map(({ hostname }) => hostname))
  const label = `${REPLACES_LABEL}=${[...names].sort().join(',')}`
  return node === successor
    ? remedy(
        `put the files at ${paths} on the new ${hostnameOf(node)}, which then takes its place`,
        step`or to start with an empty directory: shoal node update --label-add ${label} ${referenceOf(view, node)}`,
      )
    : remedy(
        step`put the files at ${paths} on ${hostnameOf(node)}, unless it may start empty, and run: shoal node update --label-add ${label} ${referenceOf(view, node)}`,
      )
}

/** Returns the step after which a node meets the constraints: its labels if those suffice, or else a change of the project. */
function constraintRemedy(view: ReadView, constraints: readonly string[]): Remedy {
  for (const node of availableNodes(view)) {
    const unmet = constraints.flatMap((text) => (matchesConstraints([text], node) ? [] : (parseConstraint(text) ?? [])))
    if (!unmet.every(({ key, isEqual }) => isEqual && key.startsWith(NODE_LABEL))) continue
    const flags = unmet.flatMap(({ key, value }) => ['--label-add', `${key.slice(NODE_LABEL.length)}=${value}`])
    return remedy(step`label a node: shoal node update ${flags} ${referenceOf(view, node)}`)
  }
  if (constraints.length === 0) return remedy('add a node, or make one active')
  return remedy(
    step`add a node that meets ${constraints.join(', ')}, or change that in the project's files and run \`shoal deploy\``,
  )
}
