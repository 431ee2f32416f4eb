// The leader's loop that checks the tags of projects, and starts their scheduled updates (docs/internals/updates.md).
import { type ImageUpdates, type ProjectRecord, type ServiceSpec, TrackedTag } from '#proto'
import { STACK_BUSY } from '../../../common/api/deployment.js'
import { parseCron } from '../../../common/cron.js'
import { isKind, newObjectId, ShoalError, type Timer } from '../../../common/index.js'
import type { UpdateSettings } from '../../../common/rules/image-updates.js'
import { announcePastProblem } from '../../alerts/index.js'
import type { ApiModules } from '../../feature/index.js'
import { clusterArchitectures, equal, isDeploying, millis, WorkLoop } from '../../objects/index.js'
import { isStopped } from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import type { ProjectModules } from '../projects/phase-contract.js'
import { updateRecord } from '../projects/record.js'
import { storedRequest } from '../projects/stored-request.js'
import {
  type CheckResult,
  dueUpdates,
  isSameImage,
  isTracked,
  newerDigests,
  settingsOf,
  stateOf,
  type TagUse,
  tagUses,
  withCheck,
  withoutSetting,
  withRejected,
  withUpdate,
} from '../projects/tags.js'
import { testServiceOf } from '../projects/test-service.js'
import { UPDATE_WAIT_MS } from '../projects/update-waits.js'
import { nameOf, runningDeployment, servicesOf } from '../stacks/steps.js'
import { availableProblem, newVolumesProblem, notUpdatedProblem, uncheckedProblem } from './messages.js'
import { findNewVolumes, type NewVolumes } from './new-volumes.js'
import { withoutTurn } from './result.js'
import { rehearsalFlags, scheduledUses } from './scheduled-uses.js'
import { checkTag, fetchImageVolumes } from './tag-check.js'
import { criticalObstacle, runningUpdates, waitReason } from './waits.js'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const PASS_INTERVAL_MS = 15_000
/** How often a project's tags are checked, and after an error. */
const CHECK_INTERVAL_MS = 6 * HOUR_MS
const RETRY_INTERVAL_MS = HOUR_MS
/** The number of failed checks in a row after which the alert receivers are notified. They take about a day. */
const FAILURES_ANNOUNCED = 24

export interface UpdaterModules
  extends Pick<ApiModules, 'store' | 'clock' | 'logger' | 'selfId' | 'connectToNode' | 'lookUpImage' | 'status'>,
    Pick<ProjectModules, 'deploy'> {}

export class ImageUpdater {
  readonly #loop: WorkLoop
  readonly #timer: Timer
  readonly #abort = new AbortController()
  /** The stacks whose rehearsal was refused during another stack's update. They try again after it. */
  readonly #refused = new Set<string>()

  constructor(private readonly modules: UpdaterModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#timer = modules.clock.every(PASS_INTERVAL_MS, () => this.#loop.kick())
  }

  stop(): Promise<void> {
    this.#timer.cancel()
    this.#abort.abort()
    return this.#loop.stop()
  }

  async #pass(): Promise<void> {
    for (const { id } of this.modules.store.view().list('projectRecord')) await this.#advance(id)
  }

  async #advance(stack: string): Promise<void> {
    const { store } = this.modules
    const view = store.view()
    const record = view.get('projectRecord', stack)
    if (!record || isUpdating(view, record)) return
    const settings = settingsOf(record)
    if (!settings)
      return equal(withoutSetting(stateOf(record)), record.updates) ? undefined : this.#change(stack, withoutSetting)
    const [state, nowMs] = [stateOf(record), millis(store.now())]
    if (state.schedule !== settings.schedule)
      return this.#change(stack, (present) => ({ ...present, schedule: settings.schedule, turnMs: nowMs }))
    const dueMs = state.schedule === '' ? Number.POSITIVE_INFINITY : nextTurnMs(state)
    const wait = dueMs <= nowMs ? this.#waitReason(stack) : null
    const isTooLate = nowMs - dueMs > UPDATE_WAIT_MS
    const uses = tagUses(view, record)
    // A deploy in progress may still be rolled back, so its images do not count as having run.
    if (!runningDeployment(view, stack) && (wait === '' || isCheckDue(state, uses, nowMs)))
      await this.#check(stack, uses, settings)
    if (isTooLate)
      await this.#takeTurn(
        stack,
        settings,
        `the update could not begin within 3 hours of its time${wait && `, since ${wait}`}`,
      )
    else if (wait === '' && this.#waitReason(stack) === '') await this.#takeTurn(stack, settings, this.#obstacle(stack))
  }

  #waitReason(stack: string): string {
    const { store, status } = this.modules
    const wasRefused = this.#refused.has(stack)
    return waitReason({ view: store.view(), now: store.now(), stack, problems: status().problems, wasRefused })
  }

  #change(stack: string, change: (state: ImageUpdates, tx: Transaction) => ImageUpdates | null): Promise<void> {
    return this.modules.store.update((tx) => {
      const record = tx.get('projectRecord', stack)
      if (record) updateRecord(tx, stack, { updates: change(stateOf(record), tx) })
    })
  }

  /** Asks for one tag at a time. */
  async #check(stack: string, uses: readonly TagUse[], { schedule }: UpdateSettings): Promise<void> {
    const view = this.modules.store.view()
    const architectures = clusterArchitectures(view)
    const tagOf = (state: ImageUpdates | null | undefined, image: string): TrackedTag =>
      state?.tags.find((tag) => tag.image === image) ?? TrackedTag.create({ image })
    const digestsOf = (image: string): string[] => uses.flatMap((use) => (use.image === image ? use.digest : []))
    const results = new Map<string, CheckResult>()
    for (const image of new Set(uses.map((use) => use.image))) {
      const known = tagOf(view.get('projectRecord', stack)?.updates, image)
      const check = { stack, known, running: digestsOf(image), architectures, signal: this.#abort.signal }
      results.set(image, await checkTag(this.modules, check))
    }
    await this.#change(stack, (state, tx) => {
      const nowMs = millis(tx.now)
      const tags = [...results].map(([image, result]) =>
        withCheck(tagOf(state, image), result, { running: digestsOf(image), nowMs }),
      )
      const next = { ...state, tags, checkedMs: nowMs }
      const images = uses.flatMap((use) => {
        const newest = newerDigests(next, use, architectures).at(-1)
        const known = tagOf(next, use.image).digests.filter(({ digest }) => isTracked(state, { ...use, digest }))
        const isNew = newest && !known.some((seen) => isSameImage(seen, newest, architectures))
        return isNew ? { ...use, digest: newest.digest } : []
      })
      const scheduled = schedule === '' ? [] : scheduledUses(tx, stack, uses)
      const manual = images.filter(({ image }) => !scheduled.some((use) => use.image === image))
      if (manual.length > 0)
        announcePastProblem(tx, availableProblem({ stack, images: manual, sinceMs: nowMs }, rehearsalFlags(tx, stack)))
      const failing = tags.find(({ failures }) => failures === FAILURES_ANNOUNCED)
      if (failing) announcePastProblem(tx, uncheckedProblem({ stack, sinceMs: nowMs }, failing.image, failing.error))
      return next
    })
  }

  /**
   * Deploys the updates that are due at a scheduled time, or skips them. The run counts as done only when its result is
   * stored, so a new leader repeats one that has not begun.
   */
  async #takeTurn(stack: string, settings: UpdateSettings, obstacle: string): Promise<void> {
    this.#refused.delete(stack)
    const { store, clock, deploy } = this.modules
    const view = store.view()
    const record = view.get('projectRecord', stack)
    if (!record?.manifest || !equal(settingsOf(record), settings)) return
    const sinceMs = millis(store.now())
    const { minAgeMs } = settings
    const architectures = clusterArchitectures(view)
    const uses = scheduledUses(view, stack, tagUses(view, record))
    const images = dueUpdates(stateOf(record), uses, sinceMs - minAgeMs, { architectures, minAgeMs })
    const skip = (cause: string): Promise<void> =>
      this.#change(stack, (state, tx) => {
        if (images.length > 0) announcePastProblem(tx, notUpdatedProblem({ stack, images, sinceMs }, cause))
        return withoutTurn(state, millis(tx.now))
      })
    if (obstacle || images.length === 0) return skip(obstacle)
    const check = { stack, architectures, signal: this.#abort.signal }
    let newVolumes: NewVolumes[]
    try {
      newVolumes = await findNewVolumes(view, images, (reference) => fetchImageVolumes(this.modules, check, reference))
    } catch (caught) {
      check.signal.throwIfAborted()
      return skip(`failed to read which volumes it declares: ${ShoalError.from(caught).message}`)
    }
    // The next pass deploys the other images.
    if (newVolumes.length > 0) return this.#leaveToDeploy(stack, newVolumes)
    const id = newObjectId()
    const change = (spec: ServiceSpec): ServiceSpec => {
      const update = images.find(({ service }) => service === nameOf(spec))
      return update ? withUpdate(stateOf(record), spec, update) : spec
    }
    const planned = images.map(({ image, digest }) => ({ image, digest }))
    await this.#change(stack, (state) => ({ ...state, deploymentId: id, planned }))
    try {
      await deploy(
        storedRequest(view, { id, stack, manifest: record.manifest, change, nowMs: clock.now(), rehearse: true }),
        view,
      )
    } catch (caught) {
      const { code, message } = ShoalError.from(caught)
      if (code === 'stackChanged' || code === STACK_BUSY) return
      if (isKind(caught, 'unavailable') || code === 'outOfSequence') throw caught
      if (code === 'notRehearsed' && runningUpdates(store.view()).length > 0) this.#refused.add(stack)
      else await skip(message)
    }
  }

  /** Announces images with new volumes, and keeps the schedule from deploying them. */
  #leaveToDeploy(stack: string, images: readonly NewVolumes[]): Promise<void> {
    return this.#change(stack, (state, tx) => {
      const nowMs = millis(tx.now)
      const paths = images.flatMap((image) => image.paths)
      announcePastProblem(tx, newVolumesProblem({ stack, images, sinceMs: nowMs }, paths, rehearsalFlags(tx, stack)))
      const tags = state.tags.map((tag) =>
        images
          .filter(({ image }) => image === tag.image)
          .reduce(
            (next, { digest, runningDigest }) => withRejected(next, digest, { running: [runningDigest], nowMs }),
            tag,
          ),
      )
      return { ...state, tags }
    })
  }

  /** Says why a stack skips its turn; "" if it does not. */
  #obstacle(stack: string): string {
    const critical = criticalObstacle(this.modules.status().problems)
    if (critical) return critical
    const view = this.modules.store.view()
    const test = testServiceOf(stack, view.get('projectRecord', stack)?.manifest)
    const stopped = servicesOf(view, stack).find((service) => isStopped(service) && nameOf(service.spec) !== test)
    return stopped ? `service ${nameOf(stopped.spec)} is stopped` : ''
  }
}

function isUpdating(view: ReadView, { updates }: ProjectRecord): boolean {
  const deployment = view.get('deployment', updates?.deploymentId ?? '')
  return deployment !== null && isDeploying(deployment)
}

const nextTurnMs = ({ schedule, turnMs }: ImageUpdates): number =>
  parseCron({ cron: schedule, timeZone: '' }).nextRun(new Date(turnMs))?.getTime() ?? Number.POSITIVE_INFINITY

function isCheckDue(state: ImageUpdates, uses: readonly TagUse[], nowMs: number): boolean {
  if (!uses.every((use) => isTracked(state, use))) return nowMs - state.checkedMs >= MINUTE_MS
  const hasFailed = state.tags.some(({ error }) => error !== '')
  return uses.length > 0 && nowMs - state.checkedMs >= (hasFailed ? RETRY_INTERVAL_MS : CHECK_INTERVAL_MS)
}
