import { type Node, type Service, type Task, type TaskSpec, TaskState } from '#proto'
import { labelledSizeBytes } from '../../common/index.js'
import { awaitsPort, domainPorts } from '../../common/rules/listening.js'
import { restartingLabels } from '../../common/rules/live-labels.js'
import { usesReadiness } from '../../common/rules/readiness.js'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import { awaitsResponse, startupRequests } from '../../common/rules/startup.js'
import { withoutConstantHostname } from './constant-hostname.js'
import { matchesConstraints, matchesPlatforms } from './constraints.js'
import { equal } from './equal.js'
import { joinsGateway, usesGateway } from './gateway.js'
import { stateOf } from './task.js'

/** From a task's specification to the service's specification that it was last compared with, and the result. */
const compared = new WeakMap<TaskSpec, { readonly to: TaskSpec; readonly isSame: boolean }>()

/**
 * Compares two specifications, apart from the registry's credentials and the choice of nodes. Objects of the store never
 * change, and a service's tasks are compared with one specification again and again, so results are remembered.
 */
function isSameSpec(want: TaskSpec, have: TaskSpec): boolean {
  const known = compared.get(have)
  if (known?.to === want) return known.isSame
  const comparedPart = ({ container, placement, ...rest }: TaskSpec): object => ({
    ...rest,
    container: comparedContainer(container),
    placement: { ...placement, constraints: [], platforms: [] },
  })
  const isSame = isSamePart(comparedPart(want), comparedPart(have))
  compared.set(have, { to: want, isSame })
  return isSame
}

const comparedContainer = (container: TaskSpec['container'] | undefined): object => ({
  ...container,
  pullOptions: null,
  mounts: container?.mounts.map((mount) => ({
    ...mount,
    volumeLabels: restartingLabels(mount.volumeLabels, { isOfProject: Boolean(container.host?.compose) }),
  })),
  // Only the managers read this option, from the service.
  host: container?.host?.compose
    ? { ...container.host, compose: { ...container.host.compose, mayComplete: false } }
    : container?.host,
})

/** Whether the containers of two tasks differ only in their host names, and in what an update changes without a restart. */
export const hasSameContainer = (a: Task, b: Task): boolean =>
  equal(a.spec?.container, b.spec?.container) ||
  isSamePart(
    { ...comparedContainer(a.spec?.container), hostname: '' },
    { ...comparedContainer(b.spec?.container), hostname: '' },
  )

const sizesOf = (spec: TaskSpec): number[] =>
  (spec.container?.mounts ?? []).flatMap((mount) => labelledSizeBytes(mount.volumeLabels) ?? []).sort((a, b) => a - b)

const isSamePart = (a: object | null = null, b: object | null = null): boolean => equal(a, b) || isEquivalent(a, b)

/**
 * Whether the task is not what the service's specification asks for now, so that it has to be replaced. It need not be
 * if its node already meets the changed constraints and platforms, or if it has its image and only the registry's
 * credentials have changed.
 */
export function isDirty(task: Task, service: Service, node: Node | null): boolean {
  if (task.specVersion && service.specVersion && task.specVersion.index === service.specVersion.index) return false
  const want = service.spec?.task ?? null
  const have = task.spec
  if (want === null || have === null) return want !== have
  if (task.endpoint !== null && !isSamePart(task.endpoint.spec, service.spec?.endpoint)) return true
  // The first domain adds a network.
  if (usesGateway(service) && !joinsGateway(task)) return true
  if (usesReadiness(service.spec?.annotations) !== usesReadiness(task.serviceAnnotations)) return true
  if (!isSameSpec(want, withoutConstantHostname(have, want, service))) return true
  // Its node would wait for ever for a port that no domain has any more.
  if (
    awaitsPort(task) &&
    !equal(domainPorts(task.serviceAnnotations, have), domainPorts(service.spec?.annotations, want))
  )
    return true
  // The same holds for a response, as after a maintenance page has got `shoal.domain.check`.
  const serviceAnnotations = service.spec?.annotations ?? null
  if (awaitsResponse(task) && !equal(startupRequests(task), startupRequests({ serviceAnnotations, spec: want })))
    return true
  const state = stateOf(task)
  // One that does not run may have failed because of its volume's former size.
  const hasStarted = state === TaskState.TASK_STARTING || state === TaskState.TASK_RUNNING
  if (!hasStarted && !equal(sizesOf(want), sizesOf(have))) return true
  const hasImage = state >= TaskState.TASK_READY && state <= TaskState.TASK_RUNNING
  if (!hasImage && !isSamePart(want.container?.pullOptions, have.container?.pullOptions)) return true
  if (isSamePart(want.placement, have.placement)) return false
  const { constraints = [], platforms = [] } = want.placement ?? {}
  return !(node !== null && matchesConstraints(constraints, node) && matchesPlatforms(platforms, node))
}
