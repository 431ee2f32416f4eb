// The images of a project's record: one for each name (docs/internals/updates.md, "One image for each name"). Pure.
import {
  type CurrentImage,
  type DeployedService,
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  type DeployRequest,
  type Service,
  type ServiceSpec,
  StepAction,
} from '#proto'
import { runAtOnce } from '../../../common/index.js'
import { isDataStore } from '../../../common/rules/data-stores.js'
import {
  type CurrentImageJson,
  DECLARED_IMAGE_LABEL,
  imageSource,
  taggedName,
} from '../../../common/rules/project-images.js'
import { serviceCondition } from '../../derived-state/index.js'
import { equal, hasRollback, runsOnce } from '../../objects/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { deployStepsOf, isApplied, nameOf, runningDeployment, serviceNamed, servicesOf } from '../stacks/steps.js'
import { storedSpec } from '../stacks/stored-spec.js'
import { copiesData, copyOf } from './copy-record.js'
import { mountsOf, updateRecord } from './record.js'
import { settingsOf } from './tags.js'

export const imageOf = (spec: ServiceSpec | null): string => spec?.task?.container?.image ?? ''

const declaredName = (spec: ServiceSpec | null): string => spec?.annotations?.labels[DECLARED_IMAGE_LABEL] ?? ''

/** Whether the step gives a service an image which it did not have. */
const changesImage = ({ action, spec, previousSpec }: DeploymentStep): boolean =>
  action !== StepAction.STEP_KEEP && spec !== null && imageOf(spec) !== imageOf(previousSpec)

/** Returns the steps of a deployment, and not of its rollback, that change an image. */
export const imageChanges = (view: ReadView, deployment: Deployment): DeploymentStep[] =>
  deployStepsOf(view, deployment).filter(changesImage)

/**
 * Returns the services of a stack whose image has this name in the Compose file, and still has it after `service
 * update`.
 */
const servicesWithName = (view: ReadView, stack: string, name: string): Service[] =>
  servicesOf(view, stack).filter(
    ({ spec }) => declaredName(spec) === name && taggedName(imageOf(spec)) === taggedName(name),
  )

/** Returns the record's images after the steps that a deployment has applied. After a rollback, its services decide. */
function imagesAfter(view: ReadView, deployment: Deployment): CurrentImage[] {
  const { stack, options, state, project } = deployment
  const record = view.get('projectRecord', stack)
  const stored = record?.currentImages ?? []
  const isRolledBack = hasRollback(deployment) || state === DeploymentState.DEPLOYMENT_ROLLING_BACK
  if (!record || isRolledBack) return stored
  // Without the setting, each service has its own `pull_policy`.
  const manifest = project?.manifest ?? record.manifest
  if (options?.rollbackTo || !settingsOf({ manifest, copy: null })) return []
  const changed = imageChanges(view, deployment).filter((step) => isApplied(step) && imageOf(step.spec).includes('@'))
  const added = [...new Map(changed.map((step) => [declaredName(step.spec), step]))].flatMap(([name, step]) => {
    const reference = imageOf(step.spec)
    const others = servicesWithName(view, stack, name).filter(({ spec }) => imageOf(spec) !== reference)
    // A service that has only joined the others outdates nothing, such as a job that a rollback has left.
    const hasJoined = servicesWithName(view, stack, name).some(
      ({ spec }) => imageOf(spec) === reference && !runsOnce(spec!) && !changed.some((s) => s.name === nameOf(spec)),
    )
    return hasJoined || name.includes('@')
      ? []
      : { reference, outdatedServices: others.map(({ spec }) => nameOf(spec)) }
  })
  const references = new Map(servicesOf(view, stack).map(({ spec }) => [nameOf(spec), imageOf(spec)]))
  const remaining = stored
    .filter(({ reference }) => !added.some((image) => taggedName(image.reference) === taggedName(reference)))
    .filter(({ reference }) => [...references.values()].includes(reference))
    .map(({ reference, outdatedServices }) => ({
      reference,
      outdatedServices: outdatedServices.filter((name) => {
        const own = references.get(name)
        return own !== undefined && own !== reference && taggedName(own) === taggedName(reference)
      }),
    }))
  return [...remaining, ...added]
}

/** Adds the images of the stack's data stores, so that a deploy after `stack rm` starts the same ones on the data. */
function withDataStoreImages(view: ReadView, stack: string, images: readonly CurrentImage[]): CurrentImage[] {
  const all = [...images]
  for (const { spec } of servicesOf(view, stack)) {
    const reference = imageOf(spec)
    const writable = mountsOf(spec).flatMap(({ target, readonly }) => (readonly ? [] : target))
    const isKnown = all.some((image) => taggedName(image.reference) === taggedName(reference))
    if (!isKnown && !runsOnce(spec!) && writable.length > 0 && isDataStore(reference, writable))
      all.push({ reference, outdatedServices: [] })
  }
  return all
}

/** Stores the images of a deployment that has ended. */
export function recordImages(tx: Transaction, deployment: Deployment): void {
  if (!tx.get('projectRecord', deployment.stack)) return
  const currentImages = withDataStoreImages(tx, deployment.stack, imagesAfter(tx, deployment))
  updateRecord(tx, deployment.stack, { currentImages })
}

export const currentImagesJson = (images: readonly CurrentImage[]): CurrentImageJson[] =>
  images.map(({ reference, outdatedServices }) => ({ Reference: reference, OutdatedServices: outdatedServices }))

/**
 * Returns the services of a request. Each that does not follow its tag gets the image that the project has now, since an update
 * may have changed that after the command has read it. A new copy gets those of its source.
 */
export function withProjectImages(view: ReadView, request: DeployRequest): DeployedService[] {
  if (!request.services.some(({ keepsImage }) => keepsImage)) return request.services
  const isEmpty = servicesOf(view, request.stack).length === 0
  const stack = request.project?.copy?.source || (isEmpty && copyOf(view, request.stack)?.source) || request.stack
  // The new deployment ends that one where it is.
  const running = runningDeployment(view, stack)
  const current = running ? imagesAfter(view, running) : (view.get('projectRecord', stack)?.currentImages ?? [])
  return request.services.map((service) => {
    if (!service.keepsImage) return service
    const users = servicesWithName(view, stack, declaredName(service.spec)).map((user) => ({
      spec: user.spec!,
      service: nameOf(user.spec),
      reference: imageOf(user.spec),
      runsOnce: runsOnce(user.spec!),
      hasFailed: runsOnce(user.spec!) && runAtOnce(serviceCondition(view, user)).state === 'failed',
    }))
    const name = stack + nameOf(service.spec).slice(request.stack.length)
    const source = imageSource(name, users, currentImagesJson(current))
    if (!source) return service
    const spec = withImageOf(service.spec!, source.spec, { withLogin: stack === request.stack })
    if (source.reference === imageOf(service.spec)) return service.unchangedAt ? service : { ...service, spec }
    const stored = copiesData(request) ? null : serviceNamed(view, request.stack, nameOf(spec))
    const isUnchanged = stored && !service.isForced && equal(storedSpec(stored.spec!), storedSpec(spec))
    return { ...service, spec, unchangedAt: isUnchanged ? stored.meta!.version : null }
  })
}

/** Returns a specification with the image of another, and its platforms. One without a registry login gets that too. */
function withImageOf(spec: ServiceSpec, source: ServiceSpec, { withLogin }: { withLogin: boolean }): ServiceSpec {
  const task = spec.task!
  const { image, pullOptions: login } = source.task!.container!
  const { pullOptions: own, image: requested } = task.container!
  const pullOptions = withLogin && !own?.registryAuth && login ? login : own
  const platforms = source.task!.placement?.platforms ?? []
  const placement = task.placement && image !== requested ? { ...task.placement, platforms } : task.placement
  return { ...spec, task: { ...task, placement, container: { ...task.container!, image, pullOptions } } }
}
