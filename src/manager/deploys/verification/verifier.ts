// Verifies the new tasks of a rolling update, and then all routes of its stack (docs/internals/verification.md). Only on the leader.
import {
  type Deployment,
  type ProbeFailure,
  type Service,
  StepAction,
  type Task,
  type TaskVerification,
  type UpdateVerification,
  VerificationState,
  type VerifiedService,
} from '#proto'
import { LOOPBACK_TEXT, loopbackText, PORT_TIMEOUT_MS } from '../../../common/rules/listening.js'
import { isStartingUp, NO_RESPONSE, startupText } from '../../../common/rules/startup.js'
import { HIDDEN_ERROR_MS, isUnverified } from '../../../common/rules/verification.js'
import { clusterMs, statusMs, usesGateway } from '../../objects/index.js'
import { holdLimitMs, isHeldFor, judgesPages, runsDataStore } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import type { CheckModules } from '../rehearsals/domain-checks.js'
import {
  failureTexts,
  isCheck,
  isRoot,
  isStartingFailure,
  LOOPBACK_WAIT_MS,
  limitText,
  type Page,
  type ProductionLimits,
  productionLimitMs,
  remedyLines,
} from '../rehearsals/probe-rules.js'
import {
  judgeRoutes,
  type RecordedRequests,
  readyTask,
  recordedRequests,
  recordPages,
} from '../rehearsals/recorded-pages.js'
import { hasFailed, nameOf, serviceNamed, servicesOf, stepsOf } from '../stacks/steps.js'
import {
  awaitedServices,
  hasContainer,
  hasOldBackendTask,
  hasReadyOldTask,
  isReadyOnNode,
  unreplacedSteps,
  unverifiedTasks,
} from './progress.js'

const { VERIFICATION_TRIAL, VERIFICATION_PASSED, VERIFICATION_FAILED } = VerificationState

/** How often the store is read while no task is being judged, in ms. */
const POLL_MS = 100
/** How long the nodes may take to send new connections to a task on trial, in ms. A stopping task waits as long. */
const ENDPOINTS_WAIT_MS = 500
/** The pause before the pages are judged once more for such a task, in ms. */
const REPEAT_MS = 2000
/** How long a page may have an error that visitors get, in ms. */
const VISIBLE_ERROR_MS = 3000
/** The least time for a start from the first request on, in ms. A health check may have used the rest. */
const START_WAIT_MIN_MS = 15_000
/** The time for a start that may be a migration, in ms. Its node reports it as overdue before that. */
const MIGRATION_WAIT_MS = PORT_TIMEOUT_MS + 60_000
/** How long the routes wait for the end of old tasks behind them, in ms. That is the default monitor and grace periods. */
const OLD_TASKS_WAIT_MS = 20_000

/** Why a release has failed. */
interface Failure {
  readonly service: string
  readonly error: string
  readonly failures?: readonly ProbeFailure[]
  /** Whether the release may be starting still, or only has other pages than its check and its root that fail. */
  readonly isStarting?: boolean
  readonly isMinor?: boolean
}

/** One leader's verification of a deployment, or of its rollback. A new leader begins the waits for errors again. */
export class Verifier {
  readonly #abort = new AbortController()
  readonly #signal: AbortSignal
  /** When each task's container has started, and when it first listened only on loopback, in monotonic ms. */
  readonly #startedMs = new Map<string, number>()
  readonly #loopbackMs = new Map<string, number>()

  constructor(
    private readonly modules: CheckModules,
    private readonly began: Deployment,
    signal: AbortSignal,
  ) {
    this.#signal = AbortSignal.any([signal, this.#abort.signal])
  }

  /** Runs until the signal. @throws its reason, or the error of a write */
  async run(): Promise<never> {
    await recordPages(this.modules, this.began, this.#signal)
    const loops = [
      ...this.began.verification!.services.map(({ name }) => this.#repeat(() => this.#verifyService(name))),
      this.#verifyRoutes(),
    ]
    try {
      await Promise.all(loops)
      return await this.#repeat(async () => {})
    } finally {
      this.#abort.abort()
      await Promise.allSettled(loops)
    }
  }

  async #repeat(step: () => Promise<void>): Promise<never> {
    for (; ; await this.modules.clock.sleep(POLL_MS, this.#signal)) await step()
  }

  get #view(): ReadView {
    return this.modules.store.view()
  }

  /** The deployment as it is stored. @throws once it has ended, or has begun its rollback */
  get #deployment(): Deployment {
    const stored = this.#view.get('deployment', this.began.id)
    if (stored?.state !== this.began.state) throw new Error('the deployment has changed its state')
    return stored
  }

  /** Takes the next step for the new tasks of a service. */
  async #verifyService(name: string): Promise<void> {
    const deployment = this.#deployment
    const verification = deployment.verification!
    const service = serviceNamed(this.#view, deployment.stack, name)
    const tasks = service ? unverifiedTasks(this.#view, deployment, service) : []
    const isForward = judgesPages(deployment)
    if (!service || tasks.length === 0 || (isForward && verification.error && !verification.keepsRelease)) return
    const { clock, store } = this.modules
    for (const task of tasks)
      this.#startedMs.getOrInsert(task.id, clock.monotonic() - Math.max(0, clusterMs(store.now()) - statusMs(task)))
    const entry = verification.services.find((other) => other.name === name)!
    const hasDomain = usesGateway(service)
    const fronts = hasDomain ? [service] : this.#servicesWithReadyTask()
    const isJudged =
      isForward &&
      !entry.hasPassed &&
      !verification.error &&
      fronts.some(({ spec }) => recordedRequests(this.modules, deployment, spec!).length > 0)
    if (isJudged && hasDomain) return this.#judgeTask(service, entry, tasks[0]!)

    const ready = tasks.filter((task) => isReadyOnNode(task) && !task.status!.startup?.loopbackSockets.length)
    if (ready.length === 0) return isForward ? this.#checkStart(entry, tasks[0]!) : undefined
    // Several changed services behind a route are judged when the last of them is replaced.
    const isLast = unreplacedSteps(this.#view, deployment).every(
      ({ name: other, spec }) =>
        other === name ||
        !(verification.services.some((one) => one.name === other) || (spec && runsDataStore({ spec }))),
    )
    if (isJudged && isLast) return this.#judgeTask(service, entry, ready[0]!)
    if (verification.error && isForward && ready[0]!.verification!.state === VERIFICATION_FAILED) return
    for (const task of ready) await this.#pass(task)
  }

  #servicesWithReadyTask(): Service[] {
    return servicesOf(this.#view, this.began.stack).filter(
      (service) => usesGateway(service) && readyTask(this.#view, nameOf(service.spec)),
    )
  }

  /** Returns how long a task may take to answer, in ms. */
  #startLimitMs({ startLimitMs }: Pick<VerifiedService, 'startLimitMs'>): number {
    const { verification, options } = this.began
    return verification!.mayHaveMigrated ? (options?.timeoutMs ?? MIGRATION_WAIT_MS) : startLimitMs
  }

  /** Fails the release if a task that only has to be ready takes too long. A health check has its own times. */
  async #checkStart(entry: VerifiedService, task: Task): Promise<void> {
    const deployment = this.#deployment
    const { mayHaveMigrated, routes, error: earlierError } = deployment.verification!
    const service = this.#view.get('service', task.serviceId)!
    const nowMs = this.modules.clock.monotonic()
    const [socket] = task.status!.startup?.loopbackSockets ?? []
    if (mayHaveMigrated || earlierError || routes.length === 0 || !(isStartingUp(task) || socket)) return
    if (awaitedServices(this.#view, deployment, service).length > 0) this.#startedMs.set(task.id, nowMs)
    if (socket && nowMs - this.#loopbackMs.getOrInsert(task.id, nowMs) >= LOOPBACK_WAIT_MS)
      return this.#fail(task, { service: entry.name, error: `a task ${loopbackText(socket)}` })
    if (nowMs - this.#startedMs.get(task.id)! < entry.startLimitMs) return
    const error = `a task ${startupText(task)} ${limitText(entry.startLimitMs)}`
    return this.#fail(task, { service: entry.name, error, isStarting: true })
  }

  /** Requests the pages from a task with a domain, or through the services in front of any other, and stores the verdict. */
  async #judgeTask(service: Service, entry: VerifiedService, task: Task): Promise<void> {
    const { clock } = this.modules
    const deployment = this.#deployment
    const { mayHaveMigrated } = deployment.verification!
    const hasDomain = usesGateway(service)
    const oldServes = hasReadyOldTask(this.#view, service)
    const ended = new AbortController()
    const present = (): Task | undefined => {
      const stored = this.#view.get('task', task.id)
      if (stored && hasContainer(stored)) return stored
      ended.abort()
      return undefined
    }
    const fronts = hasDomain ? [service] : this.#servicesWithReadyTask()
    const all = fronts.flatMap(({ spec }) =>
      recordedRequests(this.modules, deployment, spec!, hasDomain ? present : undefined),
    )
    // No other page could lead to a rollback, so visitors need not wait for them.
    const isEssentialOnly = mayHaveMigrated && !oldServes
    const routes = isEssentialOnly ? all.flatMap(withEssentialPages) : all
    if (!hasDomain) {
      await this.#updateTask(task.id, { state: VERIFICATION_TRIAL })
      await clock.sleep(ENDPOINTS_WAIT_MS, this.#signal)
    }
    const isHeld = fronts.every((front) => holdLimitMs(this.#view, front) > 0 && isHeldFor(this.#view, front, service))
    const isVisible = hasDomain ? this.#hasServingBackend() : oldServes || !isHeld
    const limitMs = this.#startLimitMs(entry)
    const limits: ProductionLimits = {
      startingWaitMs: Math.max(START_WAIT_MIN_MS, limitMs - (clock.monotonic() - this.#startedMs.get(task.id)!)),
      errorWaitMs: isVisible && !isEssentialOnly ? VISIBLE_ERROR_MS : HIDDEN_ERROR_MS,
      failsOnLoopback: !mayHaveMigrated,
    }
    const awaited = (): string[] => (hasDomain ? awaitedServices(this.#view, this.#deployment, service) : [])
    const judge = (): Promise<ProbeFailure[] | null> =>
      judgeRoutes(this.modules, routes, {
        startingWaitMs: Number.POSITIVE_INFINITY,
        limitMs: (route, failure, result) =>
          awaited().length > 0 ? Number.POSITIVE_INFINITY : productionLimitMs(route.pages, failure, result, limits),
        requestsAssets: () =>
          !isEssentialOnly && unreplacedSteps(this.#view, this.#deployment).every(({ name }) => name === entry.name),
        onRetry: async (failing) => {
          const [other] = awaited()
          const hasFailedPage = !isStart(failing, routes)
          const message = other ? `it waits for ${other}` : hasFailedPage ? errorText(failing) : startText(failing[0]!)
          if (present()) await this.#updateTask(task.id, { message, hasFailedPage })
        },
        signal: AbortSignal.any([this.#signal, ended.signal]),
      }).catch((error: unknown) => {
        if (!ended.signal.aborted) throw error
        return null
      })
    let failures = await judge()
    // On a busy node, the proxy may have sent those requests to the old task. The monitor period runs meanwhile.
    if (failures?.length === 0 && !hasDomain && oldServes) {
      await clock.sleep(REPEAT_MS, this.#signal)
      failures = await judge()
    }
    // The update judges the end of a task.
    if (!present()) return
    if (failures?.length === 0) return this.#pass(task, entry.name)
    await this.#fail(present()!, describe(entry.name, failures, { routes, limitMs }))
  }

  /** Whether visitors already reach a new task of a service without a domain. */
  #hasServingBackend(): boolean {
    return this.#deployment.verification!.services.some(({ name, hasPassed }) => {
      const service = serviceNamed(this.#view, this.began.stack, name)
      if (!service || usesGateway(service) || hasPassed) return false
      return this.#view.tasksOfService(service.id).some((task) => this.#startedMs.has(task.id) && !isUnverified(task))
    })
  }

  /** Waits until all services are replaced, and judges all routes. That covers the changes that no task was judged for. */
  async #verifyRoutes(): Promise<void> {
    const { clock } = this.modules
    for (let replacedMs = Number.POSITIVE_INFINITY; ; await clock.sleep(POLL_MS, this.#signal)) {
      const deployment = this.#deployment
      if (deployment.verification!.isFinished || !judgesPages(deployment)) return
      if (unreplacedSteps(this.#view, deployment).length > 0) continue
      replacedMs = Math.min(replacedMs, clock.monotonic())
      if (!hasOldBackendTask(this.#view, deployment) || clock.monotonic() - replacedMs > OLD_TASKS_WAIT_MS) break
    }
    const deployment = this.#deployment
    const verification = deployment.verification!
    const routes = this.#servicesWithReadyTask().flatMap(({ spec }) =>
      recordedRequests(this.modules, deployment, spec!),
    )
    const changes = stepsOf(this.#view, deployment).filter(({ action }) => action !== StepAction.STEP_KEEP)
    // After the restart of a database, the connections of a pool fail one by one.
    const isUrgent =
      verification.services.length > 0 &&
      !verification.mayHaveMigrated &&
      !changes.some(({ spec }) => spec && runsDataStore({ spec }))
    const limitMs = this.#startLimitMs(verification)
    const limits = { startingWaitMs: limitMs, errorWaitMs: isUrgent ? VISIBLE_ERROR_MS : HIDDEN_ERROR_MS }
    const failures = await judgeRoutes(this.modules, routes, {
      startingWaitMs: Number.POSITIVE_INFINITY,
      limitMs: (route, failure, result) => productionLimitMs(route.pages, failure, result, limits),
      requestsAssets: () => true,
      signal: this.#signal,
    })
    if (failures?.length === 0 || stepsOf(this.#view, this.#deployment).some(hasFailed))
      return this.#update(null, {}, { isFinished: true })
    const front = failures?.[0]?.service ?? routes[0]!.service
    const names = verification.services.map(({ name }) => name)
    const suspect = names.includes(front) ? front : (names[0] ?? front)
    const failure = describe(suspect, failures, { routes, limitMs })
    await this.#fail(null, { ...failure, isMinor: !failures?.some(isEssential) })
  }

  /** Lets a task serve. With the name of its service, the other new tasks of that need only be ready. */
  #pass(task: Task, judged?: string): Promise<void> {
    // A task that is only ready may listen long before it answers.
    const startMs = judged ? Math.round(this.modules.clock.monotonic() - this.#startedMs.get(task.id)!) : 0
    return this.#update(task.id, { state: VERIFICATION_PASSED, message: '', startMs }, {}, judged)
  }

  /** Stores why the release has failed, and whether it stays. `task` is the one that has failed, if visitors do not have it yet. */
  #fail(task: Task | null, { service, error, failures = [], isStarting, isMinor }: Failure): Promise<void> {
    const { options, verification } = this.began
    const mayBeMigrating = isStarting && (options?.timeoutMs ?? null) === null
    const keepsRelease =
      !options?.rollbackOnFailure || (verification!.mayHaveMigrated && Boolean(mayBeMigrating || isMinor))
    // Without a rollback, the user wants the release as it is, such as a maintenance page.
    const isWanted =
      !options?.rollbackOnFailure &&
      failures.length > 0 &&
      !(isStarting && failures[0]!.status === NO_RESPONSE) &&
      task !== null &&
      hasContainer(task)
    const ofTask = isWanted
      ? { state: VERIFICATION_PASSED, message: '' }
      : { state: VERIFICATION_FAILED, message: error.split('\n')[0]!, hasFailedPage: !isStarting }
    const change = { isFinished: true, failedService: service, error, failures: [...failures], keepsRelease }
    return this.#update(task?.id ?? null, ofTask, this.#deployment.verification!.error ? {} : change)
  }

  async #updateTask(id: string, change: Partial<TaskVerification>): Promise<void> {
    const stored = this.#view.get('task', id)?.verification
    const isSame = Object.entries(change).every(([key, value]) => stored?.[key as keyof TaskVerification] === value)
    if (!isSame) await this.#update(id, change, {})
  }

  /** Changes a task and the deployment in one transaction, unless the deployment has changed its state. */
  #update(
    taskId: string | null,
    ofTask: Partial<TaskVerification>,
    change: Partial<UpdateVerification>,
    passedService?: string,
  ): Promise<void> {
    this.#signal.throwIfAborted()
    return this.modules.store.update((tx) => {
      const deployment = tx.get('deployment', this.began.id)
      if (deployment?.state !== this.began.state) return
      const task = tx.get('task', taskId ?? '')
      if (task?.verification) tx.update('task', { ...task, verification: { ...task.verification, ...ofTask } })
      if (Object.keys(change).length === 0 && !passedService) return
      const services = deployment.verification!.services.map((entry) =>
        entry.name === passedService ? { ...entry, hasPassed: true } : entry,
      )
      tx.update('deployment', { ...deployment, verification: { ...deployment.verification!, ...change, services } })
    })
  }
}

const isEssential = (page: Page): boolean => isRoot(page) || isCheck(page)

function withEssentialPages(requests: RecordedRequests): RecordedRequests[] {
  const pages = requests.pages.filter(isEssential)
  return pages.length > 0 ? [{ ...requests, pages }] : []
}

const errorText = (failures: readonly ProbeFailure[]): string => failureTexts(failures)[0]!.text

const startText = ({ route, message }: ProbeFailure): string => `${route} does not answer yet (${message})`

/** Whether the failures are those of an application that is still starting. */
const isStart = ([first]: readonly ProbeFailure[], routes: readonly RecordedRequests[]): boolean =>
  isStartingFailure(first!) &&
  routes.some(({ route, pages }) => route === first!.route && pages[0]!.path === first!.path)

/** Describes the result of `judgeRoutes`. `limitMs` is the time for a start. */
function describe(
  service: string,
  failures: readonly ProbeFailure[] | null,
  { routes, limitMs }: { readonly routes: readonly RecordedRequests[]; readonly limitMs: number },
): Failure {
  if (!failures) return { service, error: 'a node could not be asked for its pages' }
  const first = failures[0]!
  const isStarting = isStart(failures, routes)
  const hasLimit = isStarting && !first.message.includes(LOOPBACK_TEXT)
  const lines = [
    errorText(failures) + (hasLimit ? ` ${limitText(limitMs)}` : ''),
    ...(first.status === 503 ? ['If that is a maintenance page, deploy it with --no-rollback'] : []),
    ...remedyLines(failures),
  ]
  return { service, error: lines.join('\n'), failures, isStarting }
}
