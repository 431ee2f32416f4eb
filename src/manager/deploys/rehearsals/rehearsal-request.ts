// The deployments that run a revision on the copy of a rehearsal (docs/internals/rehearsals.md, "The copy"). Pure.
import { createHash } from 'node:crypto'
import {
  Caller,
  type DeployedService,
  type DeploymentStep,
  type DeployRequest,
  type ServiceSpec,
  StepAction,
  UpdateConfig,
} from '#proto'
import { rehearsalCopyName } from '../../../common/api/rehearsal.js'
import { matchesStack } from '../../../common/index.js'
import { NANOS_PER_MS, runsOnce } from '../../objects/index.js'
import { isStopped } from '../../project-policy/index.js'
import { jobState } from '../../releases/index.js'
import { mayDeploy } from '../../stack-policy/caller.js'
import type { ReadView } from '../../store/index.js'
import { omittedOf } from '../copies/copied-service.js'
import { sealedRequest } from '../copies/sealed-request.js'
import { specsWith } from '../projects/removals.js'
import { testServiceOf } from '../projects/test-service.js'
import { hasExited, managedServices } from '../stacks/active-services.js'
import { keepStep } from '../stacks/convergence.js'
import { nameOf, serviceNamed } from '../stacks/steps.js'
import { withRecovery } from './copy-recovery.js'
import { monitorPeriodMs } from './probe-rules.js'

/** The revision that a copy runs: the deployment's own, or for comparison the one that production has. */
export type Revision = 'new' | 'present'

/** A rehearsed deployment, which need not be stored yet. */
export interface Rehearsed {
  readonly id: string
  readonly stack: string
  readonly steps: readonly DeploymentStep[]
}

/** The name of a copy, and the id of its deployment. A new leader derives the same. */
export function copyIdentity(
  { id, stack }: Pick<Rehearsed, 'id' | 'stack'>,
  revision: Revision,
): Record<'id' | 'stack', string> {
  const hash = createHash('sha256').update(`${id}/${revision}`).digest('hex')
  return { id: hash.slice(0, 32), stack: rehearsalCopyName(stack, hash.slice(0, 4)) }
}

/**
 * Appends a step for each service that a rehearsed deploy does not name. The copy and the cutover start those too, in the order of
 * their last deploy.
 */
export function withUnnamedServices(
  view: ReadView,
  { stack, project }: DeployRequest,
  steps: readonly DeploymentStep[],
): readonly DeploymentStep[] {
  if (!project?.isPartial || steps.length === 0) return steps
  const manifest = view.get('projectRecord', stack)?.manifest ?? null
  const unnamed = managedServices(view, stack, manifest)
    .filter(({ spec }) => !steps.some(({ name }) => name === nameOf(spec)))
    .filter((service) => !isStopped(service) && !(runsOnce(service.spec!) && jobState(view, service) === 'failed'))
    .map((service) => keepStep(view, service))
  const isStarted = (name: string): boolean =>
    [...steps, ...unnamed].some(
      (step) => step.name === name && (step.starts || !serviceNamed(view, stack, name)?.halt?.all),
    )
  const dependenciesOf = (name: string): DeploymentStep['dependencies'] =>
    (manifest?.services.find(({ service }) => service === name)?.dependsOn ?? [])
      .filter(({ service }) => isStarted(service))
      .map(({ service, condition, isOptional }) => ({ name: service, condition, isOptional }))
  return [...steps, ...unnamed.map((step) => ({ ...step, dependencies: dependenciesOf(step.name) }))]
}

/** The specifications that the copy of a revision gets: not those of omitted or stopped services, or of jobs that have run. */
export function rehearsedSpecs(view: ReadView, { id, stack, steps }: Rehearsed, revision: Revision): ServiceSpec[] {
  const project = view.get('deployment', id)?.project
  const deferred = project?.rehearsal?.deferredServices ?? []
  // Both revisions get the new test, so that they can be compared.
  const test = testServiceOf(stack, project?.manifest)
  const changes = steps.filter(
    ({ action, name }) => action !== StepAction.STEP_KEEP && (revision === 'new' || name === test),
  )
  const specs = specsWith(view, stack, changes, 'spec')
  const omitted = omittedOf(specs)
  return specs.filter((spec) => {
    if (omitted.has(nameOf(spec))) return false
    // A tunnel cannot connect from a sealed copy, and production is checked without it too.
    if (deferred.includes(nameOf(spec))) return false
    const change = changes.find(({ name }) => name === nameOf(spec))
    const service = serviceNamed(view, stack, nameOf(spec))
    // A service that the deploy leaves out, as of an inactive profile, does not run again in production either.
    const isDeployed = nameOf(spec) === test || steps.some(({ name }) => name === nameOf(spec))
    if (service && !isDeployed && hasExited(view, service)) return false
    const staysStopped = service?.halt?.all && !change?.starts
    return !staysStopped && (change?.isComplete === false || !runsOnce(spec))
  })
}

export function copyRequestOf(view: ReadView, rehearsed: Rehearsed, revision: Revision): DeployRequest {
  const specs = rehearsedSpecs(view, rehearsed, revision)
  const names = new Set(specs.map(nameOf))
  // A service that is left out passes its own dependencies on.
  const dependenciesOf = (name: string): DeployedService['dependencies'] =>
    (rehearsed.steps.find((step) => step.name === name)?.dependencies ?? []).flatMap((dependency) =>
      names.has(dependency.name) ? dependency : dependenciesOf(dependency.name),
    )
  const failures = view.get('deployment', rehearsed.id)?.project?.rehearsal?.probes?.failures ?? []
  const monitored = (spec: ServiceSpec): ServiceSpec => {
    // A task that exits at about the end of the period must not pass with only the present revision.
    const hasFailed = failures.some(({ service, route }) => service === nameOf(spec) && route === '')
    const monitor = Math.round(monitorPeriodMs(spec) * (hasFailed ? 2 : 1) * NANOS_PER_MS)
    return runsOnce(spec) ? spec : { ...spec, update: UpdateConfig.create({ ...spec.update, monitor }) }
  }
  return sealedRequest(view, {
    ...copyIdentity(rehearsed, revision),
    source: rehearsed.stack,
    services: specs.map((spec) => ({
      spec: monitored(withRecovery(view, spec)),
      dependencies: dependenciesOf(nameOf(spec)),
    })),
    ownerDeploymentId: rehearsed.id,
  })
}

/** Says why the name of a copy would take the data past the stack's owners or quotas. */
export function nameObstacles(view: ReadView, { stack }: Pick<Rehearsed, 'stack'>, copy: string): string[] {
  const readers = (view.cluster()?.access?.users ?? []).filter(({ name, role, stacks }) => {
    const caller = Caller.create({ user: name, role, stacks })
    return mayDeploy(caller, copy) && !mayDeploy(caller, stack)
  })
  const quotas = view.list('stackQuota')
  const escapesQuota =
    quotas.some(({ id }) => matchesStack(id, stack)) && !quotas.some(({ id }) => matchesStack(id, copy))
  return [
    ...readers.map(
      ({ name }) => `user ${name} could read the copy ${copy}, and may not deploy ${stack}: change that user's stacks`,
    ),
    ...(escapesQuota
      ? [`stack ${stack} has a quota, and its copies have none: ask an admin for a quota for "${stack}-rehearsal-*"`]
      : []),
  ]
}
