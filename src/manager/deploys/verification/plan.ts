// Plans the verification of a project's update, and the order of its services (docs/reference/verification.md). Pure.
import {
  type DeploymentStep,
  type DeployRequest,
  type ProjectManifest,
  type Service,
  type ServiceSpec,
  StepAction,
  type Task,
  UpdateOrder,
  UpdateVerification,
  VerifiedService,
} from '#proto'
import type { CheckoutJson } from '../../../common/api/project-plan.js'
import { binarySize } from '../../../common/index.js'
import { listOf } from '../../../common/list-of.js'
import { isUnverified } from '../../../common/rules/verification.js'
import {
  desiredReplicas,
  holdsNode,
  hostnameOf,
  isJob,
  isLostNode,
  isRunning,
  isWanted,
  managersSupport,
  NANOS_PER_MS,
  replacementOrder,
  runsOnce,
  usesGateway,
} from '../../objects/index.js'
import { reservationsOf, totalsOf } from '../../placement/index.js'
import { isStopped, runningOrder, runsDataStore } from '../../project-policy/index.js'
import { codeOf, migrationsDigest, mountedFilesOf, writesVolume } from '../../releases/index.js'
import type { ReadView } from '../../store/index.js'
import type { MeasuredMemory } from '../../usage/measured-usage.js'
import { sampleTask } from '../../volume-model/index.js'
import { copiesData, copyOf } from '../projects/copy-record.js'
import type { ProjectPlan } from '../projects/plan.js'
import { specsWith } from '../projects/removals.js'
import { externalDatabases } from '../rehearsals/external-databases.js'
import { namespaceOwners } from '../rehearsals/tunnels.js'
import { compareReleases, type NextRelease } from '../stacks/release-change.js'
import { revisionsOf } from '../stacks/revisions.js'
import { nameOf, runningDeployment, serviceNamed, servicesOf } from '../stacks/steps.js'

/** A task may take this many times as long as the last start of its service, and at least the minimum, in ms. */
const START_FACTOR = 3
const START_LIMIT_MIN_MS = 45_000

export interface VerificationInput {
  readonly view: ReadView
  readonly request: DeployRequest
  readonly steps: readonly DeploymentStep[]
  readonly memory: MeasuredMemory
  /** The names of the services that other tasks have connected to lately. */
  readonly inbound: readonly string[]
}

/** Whether all managers store verifications, and all nodes send requests as a visitor does. */
const supportsVerification = (view: ReadView): boolean =>
  managersSupport(view, 'verified-updates') &&
  view
    .list('node')
    .every((node) => isLostNode(node) || (node.description?.features.includes('verified-updates') ?? true))

/** Whether the request updates a running project, or rolls it back without its data. */
export function isProjectUpdate(view: ReadView, request: DeployRequest): boolean {
  const { stack, project, options, restorePoint } = request
  const isUpdate = project?.checkout ? !project.noStart : Boolean(options?.rollbackTo || options?.rehearse)
  if (!isUpdate || restorePoint || copiesData(request) || copyOf(view, stack)) return false
  return view.get('projectRecord', stack) !== null && servicesOf(view, stack).some((service) => !isStopped(service))
}

/** Whether the service listens for other services, and has neither a domain nor the data of a known store. */
const isBackend = (view: ReadView, service: Service): boolean =>
  !usesGateway(service) &&
  !runsDataStore({ spec: service.spec! }) &&
  view.tasksOfService(service.id).some((task) => isWanted(task) && portsOf(task).length > 0)

const portsOf = ({ status, startupProbe }: Task): readonly number[] =>
  status?.startup?.ports.length ? status.startup.ports : (startupProbe?.ports ?? [])

/** Whether a service with a domain names the service, in its `depends_on` or as a host. */
function isUsedByRoute(view: ReadView, stack: string, name: string): boolean {
  const order = runningOrder(view, stack)
  return servicesOf(view, stack).some((other) => usesGateway(other) && order.get(nameOf(other.spec))?.uses.has(name))
}

/** Whether only its connections can show that a service is behind a route, as if a proxy has it in a configuration file. */
export const hasUnnamedBackend = (view: ReadView, stack: string): boolean =>
  servicesOf(view, stack).some(
    (service) => isBackend(view, service) && !isUsedByRoute(view, stack, nameOf(service.spec)),
  )

/** Adds the verification to the plan of a request that `isProjectUpdate`, if the project has a domain. */
export function withVerification(input: VerificationInput, plan: ProjectPlan): ProjectPlan {
  const { view, request, steps } = input
  const { stack, options } = request
  const specs = specsWith(view, stack, steps, 'spec')
  const changes = steps.filter(
    ({ name, action }) => action !== StepAction.STEP_KEEP || hasUnverifiedTask(view, serviceNamed(view, stack, name)),
  )
  if (plan.takeover || changes.length === 0 || !specs.some((spec) => usesGateway({ spec }))) return plan
  const withNotes = (VerificationNotes: readonly string[]): ProjectPlan =>
    VerificationNotes.length > 0 ? { ...plan, json: { ...plan.json, VerificationNotes } } : plan
  if (!supportsVerification(view))
    return withNotes([
      'Visitors get each new task once it is ready: pages are verified first when all nodes run 0.10.0, and the upgrade is finalized',
    ])
  if (plan.json.Phases.includes('stop'))
    return { ...plan, verification: UpdateVerification.create({ mayHaveMigrated: true, isFinished: true }) }

  const manifest = options?.rollbackTo
    ? revisionsOf(view, stack).find(({ number }) => number === options.rollbackTo)?.manifest
    : plan.deployment?.manifest
  const superseded = runningDeployment(view, stack)?.verification
  const isResumed = changes.some(({ name }) => hasUnverifiedTask(view, serviceNamed(view, stack, name)))
  const codeNotes = (JSON.parse(request.project?.checkout || '{}') as Partial<CheckoutJson>).CodeNotes
  const cause =
    migrationCause(view, { stack, steps, specs, manifest, notes: codeNotes }) ||
    (isResumed && superseded?.mayHaveMigrated ? 'it continues a deploy that may have' : '')
  const mayHaveMigrated = cause !== ''
  const notes: string[] = []
  const services = changes.flatMap((step) => {
    const service = serviceNamed(view, stack, step.name)
    const spec = step.spec ?? service?.spec
    const isReplaced = step.action === StepAction.STEP_UPDATE || step.action === StepAction.STEP_KEEP
    if (!service || !spec || !isReplaced || isJob(service) || runsOnce(spec) || isStopped(service)) return []
    const isBehindRoute =
      isBackend(view, service) &&
      (isUsedByRoute(view, stack, step.name) ||
        (input.inbound.includes(step.name) && !runningOrder(view, stack).get(step.name)?.isWorker))
    if (!usesGateway({ spec }) && !isBehindRoute) return []
    const mayStartFirst = !mayHaveMigrated && canStartFirst({ service, spec, specs, manifest })
    const shortage = mayStartFirst ? resourceShortage(input, service, spec) : ''
    if (shortage) notes.push(`Stop each task of ${step.name} before its successor starts, since ${shortage}`)
    return VerifiedService.create({
      name: step.name,
      startsFirst: mayStartFirst && !shortage,
      startLimitMs: options?.timeoutMs ?? Math.max(startLimitMs(view, stack, service), startPeriodMs(spec)),
    })
  })
  const stopped = services.filter(({ name }) => isStoppedFirst(serviceNamed(view, stack, name)!))
  if (mayHaveMigrated && stopped.length > 0 && options?.rollbackOnFailure && !options.rollbackTo)
    notes.push(
      `This release may migrate the data, since ${cause}`,
      `  So it is rolled back only if a task of ${listOf(stopped.map(({ name }) => name))} exits, or fails its check or /. Another page that fails makes the deploy exit with 1`,
      '  To have the data undone too, run `shoal protect --size SIZE`. To name the migrations of your own code, run `shoal protect --migrations SERVICE=PATTERN`',
    )
  const verification = UpdateVerification.create({
    services,
    mayHaveMigrated,
    startLimitMs: options?.timeoutMs ?? Math.max(startLimitMs(view, stack), ...services.map((s) => s.startLimitMs)),
    routes: isResumed ? (superseded?.routes ?? []) : [],
    isRecorded: Boolean(options?.rollbackTo),
    isFinished: Boolean(options?.rollbackTo),
  })
  return { ...withNotes(notes), verification }
}

/** Tells the command whether to describe the services that can run twice. A daemon of 0.9.0 would refuse that. */
export const withVerificationSupport = (view: ReadView, plan: ProjectPlan): ProjectPlan =>
  supportsVerification(view) ? { ...plan, json: { ...plan.json, VerifiesUpdates: true } } : plan

const hasUnverifiedTask = (view: ReadView, service: Service | null): boolean =>
  view.tasksOfService(service?.id ?? '').some((task) => isWanted(task) && isUnverified(task))

const isStoppedFirst = (service: Service): boolean =>
  replacementOrder(service) === UpdateOrder.STOP_FIRST && desiredReplicas(service) <= 1

interface Release {
  readonly stack: string
  readonly steps: readonly DeploymentStep[]
  /** The stack's services after the steps. */
  readonly specs: readonly ServiceSpec[]
  readonly manifest: ProjectManifest | null | undefined
  readonly notes: NextRelease['notes']
}

/** Says why the release may change the data so that the running one no longer fits, as text that follows "since"; "" if it cannot. */
function migrationCause(view: ReadView, { stack, steps, specs, manifest, notes }: Release): string {
  const outside = externalDatabases(specs).map(({ spec }) => nameOf(spec))
  const hasData = outside.length > 0 || specs.some(writesVolume)
  for (const step of steps) {
    const change = compareReleases(view, { stack, changes: [step], manifest, notes, otherChanges: steps })
    if (!change) continue
    const hasMigrations = migrationsDigest(codeOf(manifest, step.spec!)) !== ''
    // Code with migration files has a database, also if only a file names it.
    if (change.method !== 'rolling' && (hasData || hasMigrations)) return change.cause
    if (change.hasNewCode && !hasMigrations && outside.includes(step.name))
      return `${step.name} names an outside database, and has no migration files`
  }
  return ''
}

/** Whether the service runs the team's own code, and nothing that two of its tasks would share stands in the way. */
function canStartFirst({
  service,
  spec,
  specs,
  manifest,
}: Pick<Release, 'specs' | 'manifest'> & { readonly service: Service; readonly spec: ServiceSpec }): boolean {
  const name = nameOf(spec)
  const isOwn = manifest?.code.some((code) => code.service === name) || mountedFilesOf(spec).size > 0
  return (
    isOwn &&
    (manifest?.services.some((one) => one.service === name && one.mayStartFirst) ?? false) &&
    !writesVolume(service.spec!) &&
    !writesVolume(spec) &&
    namespaceOwners(spec).length === 0 &&
    !specs.some((other) => namespaceOwners(other).includes(name))
  )
}

/** Says what a node of the service lacks for a second task, as text that follows "since"; "" if each has enough. */
function resourceShortage({ view, memory }: VerificationInput, service: Service, spec: ServiceSpec): string {
  const bytesOf = (task: Task): number => Math.max(reservationsOf(task).memoryBytes, memory.get(task.serviceId) ?? 0)
  const next = { ...sampleTask({ id: service.id, spec }), serviceId: service.id }
  for (const { nodeId } of view.tasksOfService(service.id).filter(isRunning)) {
    const node = view.get('node', nodeId)
    if (!node) continue
    const tasks = view.tasksOfNode(nodeId).filter((task) => isWanted(task) && holdsNode(task))
    const { memoryBytes, nanoCpus } = totalsOf(node)
    const freeBytes = Math.max(0, memoryBytes - tasks.reduce((sum, task) => sum + bytesOf(task), 0))
    if (bytesOf(next) > freeBytes)
      return `a second one needs ${binarySize(bytesOf(next))} of memory, and ${hostnameOf(node)} has ${binarySize(freeBytes)} left`
    const freeCpus = Math.max(0, nanoCpus - tasks.reduce((sum, task) => sum + reservationsOf(task).nanoCpus, 0))
    if (reservationsOf(next).nanoCpus > freeCpus) return `${hostnameOf(node)} cannot reserve the CPUs of a second one`
  }
  return ''
}

const startPeriodMs = ({ task }: ServiceSpec): number =>
  Math.ceil(Number(task?.container?.healthcheck?.startPeriod ?? 0) / NANOS_PER_MS)

/** Returns how long a new task may take to answer, in ms. Without a measured start of its service, the project's last restart counts. */
function startLimitMs(view: ReadView, stack: string, service?: Service): number {
  const measured = view
    .tasksOfService(service?.id ?? '')
    .flatMap((task) => (isRunning(task) && task.verification?.startMs) || [])
  const ofProject = service ? (view.get('projectRecord', stack)?.restartMs ?? 0) : 0
  const lastMs = measured.length > 0 ? Math.max(...measured) : ofProject
  return Math.max(START_LIMIT_MIN_MS, Math.ceil((START_FACTOR * lastMs) / 1000) * 1000)
}
