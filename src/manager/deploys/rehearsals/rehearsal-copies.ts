// The phase "rehearse", and the removal of its copies (docs/internals/rehearsals.md, "The copy"). Only on the leader.
// The copy is an ordinary deployment with a derived id, so a new leader goes on with it.
import {
  type Deployment,
  DeploymentOptions,
  DeploymentState,
  PhaseState,
  type ProbeFailure,
  type ProbeResults,
  ProjectCopyState,
  type Rehearsal,
  RehearsalResult,
} from '#proto'
import { isKind, ShoalError, secondsText } from '../../../common/index.js'
import { truncated } from '../../../common/printable.js'
import { nameInCopy } from '../../../common/rules/sealed-copy.js'
import { clusterMs, isDeploying, isScheduledUpdate } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { checkCopyTarget } from '../copies/plan.js'
import { sourceSpaceObstacle } from '../copies/source-space.js'
import { beginCopyRemoval, copyOf, isBeingCleared, updateCopy } from '../projects/copy-record.js'
import type { PhaseStep, ProjectModules } from '../projects/phase-contract.js'
import { testServiceOf } from '../projects/test-service.js'
import { nameOf, stepsOf, writeEach } from '../stacks/steps.js'
import { bootIdsOf, hasNotRun, hostFault, sidecarFailures } from './copy-failures.js'
import { waitReporter } from './domain-checks.js'
import { pointSpaceObstacle } from './point-space.js'
import { comparedFailures, failureTexts, isOfTest, mayBePrivate, needsComparison, remedyLines } from './probe-rules.js'
import { type ProbedCopy, portsForCopy, probeCopy } from './probes.js'
import { omittedLines, rehearsalNotices } from './rehearsal-notices.js'
import { copyIdentity, copyRequestOf, type Revision, rehearsedSpecs } from './rehearsal-request.js'
import { withRehearsal } from './rehearsal-result.js'
import { runTest } from './test-run.js'

const POLL_MS = 250
/** How long a copy that has failed is kept, in ms. The command reads its logs meanwhile. */
const LOG_READ_MS = 5000
const ERROR_LENGTH_MAX = 1500

/** What a copy has shown about a revision. `unknown`: the cluster has failed, or could not make the copy. `isTimeout`: the
 * start has taken all of `--wait-timeout`. `lacksSpace`: production's volume had none for the point that the copy reads. */
type Outcome =
  | { readonly type: 'started'; readonly probes: ProbeResults }
  | {
      readonly type: 'failed' | 'unknown'
      readonly error: string
      readonly isTimeout?: boolean
      readonly lacksSpace?: boolean
    }

/** Stores a change of the phase, and of the deployment's rehearsal. */
type Report = (step: Pick<PhaseStep, 'state' | 'message'>, change?: Partial<Rehearsal>) => Promise<void>

export const isRehearsing = (deployment: Deployment | null): boolean =>
  deployment?.state === DeploymentState.DEPLOYMENT_RUNNING &&
  phaseNamed(deployment, 'rehearse')?.state === PhaseState.PHASE_RUNNING

/** Has the leader remove the copies whose rehearsal has ended. `isInUse` gets a deployment's id. */
export function removeEndedCopies({ store }: ProjectModules, isInUse: (id: string) => boolean): Promise<void> {
  const hasEnded = (view: ReadView, stack: string): boolean => {
    const { ownerDeploymentId: owner = '', state } = copyOf(view, stack) ?? {}
    if (owner === '' || state === ProjectCopyState.PROJECT_COPY_REMOVING) return false
    return !isInUse(owner) && !isRehearsing(view.get('deployment', owner))
  }
  const view = store.view()
  const ended = view.list('projectRecord').filter(({ id }) => hasEnded(view, id))
  return writeEach(store, ended, (tx, { id }) => hasEnded(tx, id) && beginCopyRemoval(tx, id, null))
}

/** One leader's attempt at the phase. After an error it can be repeated. */
export class RehearsalAttempt {
  constructor(
    private readonly modules: ProjectModules,
    private readonly deployment: Deployment,
    private readonly report: Report,
    private readonly signal: AbortSignal,
  ) {}

  async run(): Promise<void> {
    let { copyError, probes } = this.deployment.project!.rehearsal!
    if (copyError === '') {
      const outcome = await this.#tryRevision('new')
      if (outcome.type === 'unknown' && outcome.lacksSpace) return this.#endForSpace(outcome.error)
      if (outcome.type === 'unknown')
        return this.#fail(RehearsalResult.REHEARSAL_NOT_REHEARSED, `not rehearsed: ${outcome.error}`)
      probes = outcome.type === 'started' ? outcome.probes : null
      if (probes?.failures.length === 0) return this.#pass(probes)
      copyError = truncated(
        outcome.type === 'started' ? this.#errorOf(outcome.probes.failures) : outcome.error,
        ERROR_LENGTH_MAX,
      )
      const message = !probes
        ? `The new revision has failed on the copy, so the present one is started for comparison: ${copyError.split('\n')[0]}`
        : probes.failures.every(mayBePrivate)
          ? 'Some paths answer 404 without credentials, so the present revision is asked for them too'
          : `${probes.failures.some(isOfTest) ? 'The test' : 'A probe'} has failed on the copy, so the present revision gets the same ${probes.failures.some(isOfTest) ? 'test' : 'probe'}`
      await this.report({ state: PhaseState.PHASE_RUNNING, message }, { copyError, probes })
      await this.modules.clock.sleep(LOG_READ_MS, this.signal)
    }
    await this.#removeFailedCopy()
    const present = await this.#tryRevision('present', probes?.failures ?? [])
    if (probes && present.type === 'started') return this.#compare(probes, present.probes.failures)
    if (probes?.failures.every(needsComparison)) {
      const entry =
        'the paths that answer 404 without credentials, and missing scripts and style sheets: the present revision has not started on a copy'
      return this.#pass({ ...probes, failures: [], unverified: [...probes.unverified, entry] })
    }
    if (!probes && present.type !== 'failed') return this.#fail(RehearsalResult.REHEARSAL_FAILED, copyError)
    return this.#endWithoutVerdict(copyError, present as Extract<Outcome, { error: string }>)
  }

  /** Whether the cutover may run although no revision has passed on a copy. */
  #allowsCutoverAlone(): boolean {
    return this.deployment.project!.rehearsal!.copyRequirement === '' && Boolean(phaseNamed(this.deployment, 'stop'))
  }

  #continueWithoutCopy(cause: string, change: Partial<Rehearsal> & Pick<Rehearsal, 'copyObstacle'>): Promise<void> {
    const message = `Not rehearsed: ${cause}\nThe update goes on without a copy. A failure restores the services and the data`
    return this.report({ state: PhaseState.PHASE_SUCCEEDED, message }, { ...change, copyError: '', probes: null })
  }

  /** Ends the phase as the plan would for any other lack of space. */
  #endForSpace(error: string): Promise<void> {
    if (this.#allowsCutoverAlone()) return this.#continueWithoutCopy(error, { copyObstacle: error })
    const causes = [error, this.deployment.project!.rehearsal!.copyRequirement].filter(Boolean)
    return this.#fail(RehearsalResult.REHEARSAL_NOT_REHEARSED, `not rehearsed: ${causes.join('\nnot rehearsed: ')}`)
  }

  /** Ends the phase when the present revision has not started on a copy. If the cause is that revision, the cutover runs alone. */
  #endWithoutVerdict(copyError: string, present: Extract<Outcome, { error: string }>): Promise<void> {
    const { options, project } = this.deployment
    const { copyRequirement } = project!.rehearsal!
    const failsOnCopy = present.type === 'failed' && !present.isTimeout
    const limit = present.isTimeout
      ? `a --wait-timeout of ${secondsText(options!.timeoutMs!)} is too short for it, or `
      : ''
    const cause =
      present.type === 'unknown'
        ? `the present revision could not be compared with it: ${present.error}`
        : `the present revision fails on a copy too, so ${limit}the application needs something outside the stack, or is already broken`
    if (failsOnCopy && this.#allowsCutoverAlone())
      return this.#continueWithoutCopy(cause, { failsOnCopy, copyObstacle: 'the present revision fails on a copy too' })
    const remedy = copyRequirement || 'to update without a copy, and keep the undo, deploy with --skip-copy'
    const view = this.modules.store.view()
    const lines = [
      copyError,
      `not rehearsed: ${cause}`,
      ...(present.type === 'failed' ? [`not rehearsed: ${remedy}`] : []),
    ]
    // An alert is cut short, so its remedy comes first.
    if (isScheduledUpdate(view, this.deployment)) lines.reverse()
    const message = [...lines, ...omittedLines(view, this.deployment)].join('\n')
    return this.report(
      { state: PhaseState.PHASE_FAILED, message },
      { result: RehearsalResult.REHEARSAL_NOT_REHEARSED, failsOnCopy },
    )
  }

  /** Ends the phase by the failures that only the new revision has. */
  #compare(probes: ProbeResults, present: readonly ProbeFailure[]): Promise<void> {
    const { own: failures, shared } = comparedFailures(probes.failures, present)
    const unverified = failureTexts(shared).map(
      ({ service, text }) => `${service}: as with the present revision on a copy, ${text}`,
    )
    const compared = { ...probes, failures, unverified: [...probes.unverified, ...unverified] }
    if (failures.length === 0 && shared.some(isOfTest)) {
      const cause =
        'the test is broken, since the present revision fails it too: repair it, or run `shoal protect --test none`'
      return this.#fail(
        RehearsalResult.REHEARSAL_NOT_REHEARSED,
        `${this.#errorOf(shared.filter(isOfTest))}\nnot rehearsed: ${cause}`,
      )
    }
    if (failures.length === 0) return this.#pass(compared)
    const copyError = [truncated(this.#errorOf(failures), ERROR_LENGTH_MAX), ...remedyLines(failures)].join('\n')
    const change = { result: RehearsalResult.REHEARSAL_FAILED, copyError, probes: compared }
    return this.report({ state: PhaseState.PHASE_FAILED, message: copyError }, change)
  }

  #pass(probes: ProbeResults): Promise<void> {
    const { startMs, pageCount, unverified } = probes
    const pages = pageCount > 0 ? `, and ${pageCount} page${pageCount > 1 ? 's were' : ' was'} requested` : ''
    const message = [
      `The new revision has passed on the copy, where it started in ${secondsText(startMs)}${pages}`,
      ...unverified.map((entry) => `Not verified: ${entry}`),
      ...rehearsalNotices(this.modules.store.view(), this.deployment, startMs),
    ].join('\n')
    return this.report({ state: PhaseState.PHASE_SUCCEEDED, message }, { startMs, copyError: '', probes })
  }

  /** Returns a line for each failure. It has the service's name on the copy, by which the command finds its log. */
  #errorOf(failures: readonly ProbeFailure[]): string {
    const names = { source: this.deployment.stack, stack: copyIdentity(this.deployment, 'new').stack }
    return failureTexts(failures)
      .map(({ service, text }) => `service ${nameInCopy(service, names)}: ${text}`)
      .join('\n')
  }

  #fail(result: RehearsalResult, message: string): Promise<void> {
    return this.report({ state: PhaseState.PHASE_FAILED, message }, { result })
  }

  /** The second copy needs its space and memory. An obstacle to the removal shows when that copy is planned. */
  async #removeFailedCopy(): Promise<void> {
    const { store, clock } = this.modules
    const { stack } = copyIdentity(this.deployment, 'new')
    await store.update((tx) => copyOf(tx, stack) && beginCopyRemoval(tx, stack, null))
    while (copyOf(store.view(), stack)?.error === '') await clock.sleep(POLL_MS, this.signal)
  }

  async #tryRevision(revision: Revision, compared?: ProbedCopy['compared']): Promise<Outcome> {
    const { store } = this.modules
    const { id, stack } = copyIdentity(this.deployment, revision)
    const bootIds = bootIdsOf(store.view())
    const refusal = store.view().get('deployment', id) ? '' : await this.#deployCopy(revision)
    if (refusal) return { type: 'unknown', error: refusal }
    const ended = await this.#followCopy(id, `Starting the ${revision} revision on the copy ${stack}`)
    if (phaseNamed(ended, 'copy')?.state !== PhaseState.PHASE_SUCCEEDED) {
      const lack =
        ended.state === DeploymentState.DEPLOYMENT_FAILED && sourceSpaceObstacle(store.view(), ended.project!.copy!)
      return { type: 'unknown', error: lack || ended.error, lacksSpace: Boolean(lack) }
    }
    const isSuccess = ended.state === DeploymentState.DEPLOYMENT_SUCCEEDED
    if (!isSuccess && ended.state !== DeploymentState.DEPLOYMENT_FAILED)
      return { type: 'unknown', error: `the deploy of the copy ${stack} was ended by ${ended.error}` }

    const sidecars =
      isSuccess || hasNotRun(store.view(), ended) ? [] : sidecarFailures(store.view(), this.deployment, ended)
    const isStarted = isSuccess || sidecars.length > 0
    const { check: failure, results } = isStarted ? await this.#probe(revision, compared, sidecars) : {}
    const error = isStarted
      ? failure && [this.#errorOf(results!.failures), failure.message].join('\n').trim()
      : ended.error
    const view = store.view()
    const [copy, fault] = [copyOf(view, stack), hostFault(view, stack, bootIds)]
    if (!copy || isBeingCleared(copy)) return { type: 'unknown', error: `the copy ${stack} was removed` }
    if ((error || results?.failures.length) && fault) return { type: 'unknown', error: fault }
    // A failure may be an effect of the full volume, so it says nothing about the revision.
    const lack = revision === 'new' ? pointSpaceObstacle(view, ended) : ''
    if (lack) return { type: 'unknown', error: [lack, error].filter(Boolean).join('\n') }
    const beganMs = clusterMs(phaseNamed(ended, 'services')?.startedAt)
    const isTimeout = clusterMs(store.now()) - beganMs >= (this.deployment.options?.timeoutMs || Infinity)
    if (error)
      return { type: failure?.code === 'nodeFailed' || hasNotRun(view, ended) ? 'unknown' : 'failed', error, isTimeout }
    const servicesMs = clusterMs(ended.meta?.updatedAt) - beganMs
    return { type: 'started', probes: { ...results!, startMs: Math.max(1, Math.round(servicesMs) + results!.startMs) } }
  }

  /** Returns why the copy is refused; "" once its deployment is stored. */
  async #deployCopy(revision: Revision): Promise<string> {
    const { store, deploy } = this.modules
    const { id, stack: source, options } = this.deployment
    const rehearsed = { id, stack: source, steps: this.#steps() }
    const [{ stack }, specs] = [copyIdentity(rehearsed, revision), rehearsedSpecs(store.view(), rehearsed, revision)]
    const copyPorts = await portsForCopy(this.modules, { source, stack, specs, signal: this.signal })
    const request = copyRequestOf(store.view(), rehearsed, revision)
    try {
      // The record comes before the copy's other objects, so that none is left without it.
      await store.update((tx) => {
        checkCopyTarget(tx, request)
        updateCopy(tx, request.stack, { source, ownerDeploymentId: id })
        tx.update('deployment', withRehearsal(tx.get('deployment', id)!, { copyPorts }))
      })
      await deploy(
        { ...request, options: DeploymentOptions.create({ timeoutMs: options?.timeoutMs ?? null }) },
        store.view(),
      )
      return ''
    } catch (caught) {
      if (this.signal.aborted || isKind(caught, 'unavailable') || isKind(caught, 'internal')) throw caught
      const { code, message } = ShoalError.from(caught)
      if (code === 'outOfSequence') throw caught
      return message
    }
  }

  /** Reports the progress of a copy's deployment, and returns it when it has ended. */
  async #followCopy(id: string, startingText: string): Promise<Deployment> {
    const { store, clock } = this.modules
    for (let shown = ''; ; await clock.sleep(POLL_MS, this.signal)) {
      const deployment = store.view().get('deployment', id)!
      if (!isDeploying(deployment)) return deployment
      const copying = phaseNamed(deployment, 'copy')!
      const message = copying.state === PhaseState.PHASE_SUCCEEDED ? startingText : copying.message
      if (message !== shown) await this.report({ state: PhaseState.PHASE_RUNNING, message })
      shown = message
    }
  }

  /** Probes the services other than the `sidecars`, which have failed already, and adds those failures to the results. */
  async #probe(
    revision: Revision,
    compared: ProbedCopy['compared'],
    sidecars: readonly ProbeFailure[],
  ): ReturnType<typeof probeCopy> {
    const { id, stack: source, options } = this.deployment
    const { stack } = copyIdentity(this.deployment, revision)
    const specs = rehearsedSpecs(this.modules.store.view(), { id, stack: source, steps: this.#steps() }, revision)
    const timeoutMs = options?.timeoutMs ?? 0
    const onWait = waitReporter((message) => this.report({ state: PhaseState.PHASE_RUNNING, message }))
    await onWait(`Probing the ports and pages of ${stack}`)
    const test = testServiceOf(source, this.deployment.project!.manifest)
    const isProbed = (name: string): boolean => name !== test && !sidecars.some(({ service }) => service === name)
    const copy: ProbedCopy = {
      ...{ source, stack, timeoutMs, onWait, signal: this.signal },
      ports: this.modules.store.view().get('deployment', id)!.project!.rehearsal!.copyPorts,
      specs: specs.filter((spec) => isProbed(nameOf(spec))),
      compared: compared?.filter(({ service }) => isProbed(service)),
    }
    const { check, results } = await probeCopy(this.modules, copy)
    results.failures.unshift(...sidecars)
    // The test comes last, since it writes.
    const isTested = !check && test !== '' && (compared?.some(isOfTest) ?? true)
    return { check: isTested ? await runTest(this.modules, copy, { service: test, results }) : check, results }
  }

  #steps(): ReturnType<typeof stepsOf> {
    return stepsOf(this.modules.store.view(), this.deployment)
  }
}
