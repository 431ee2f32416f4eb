// Shows the progress of a deployment, and turns its result into an exit status.

import { BLOCKED_TIMEOUT_MS, type DeploymentJson, type StepJson } from '../../common/api/deployment.js'
import { printable } from '../../common/printable.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import type { Progress } from '../compose/progress.js'
import { failed, followOperation, type OperationStatus } from '../operation-wait.js'
import { NOTICE_DELAY_MS, Poller, Stopwatch } from '../polling.js'
import { listDeployments } from './capabilities.js'
import { isInProgress } from './deployment.js'
import { stackNotFound, stackPath } from './history.js'

const POLL_MS = 100
const APPLYING = { keep: '', create: 'Creating', update: 'Updating', replace: 'Replacing', remove: 'Removing' }

export interface FollowOptions {
  readonly stack: string
  /** The deployment's id, or "current". */
  readonly id: string
  /** Returns once all services are written. */
  readonly detach?: boolean | undefined
  /** Ends the wait, and not the deployment. */
  readonly timeoutSeconds?: number | undefined
}

/** `stack wait`. */
export async function waitForStack(api: Api, options: Omit<FollowOptions, 'id'>, progress: Progress): Promise<void> {
  const { stack } = options
  // A node that is no manager answers as one without a leader does, and waiting would not help.
  const { Swarm } = await api.get<{ Swarm?: { ControlAvailable?: boolean } }>('/info')
  if (!Swarm?.ControlAvailable) await listDeployments(api, stack)
  try {
    await followDeployment(new Poller(api, (line) => progress.warn(line)), { ...options, id: 'current' }, progress)
  } catch (e) {
    if (!(e instanceof ApiError) || e.status !== 404) throw e
    if (await listDeployments(api, stack)) throw stackNotFound(stack)
    throw new Exit(
      1,
      `stack wait needs ${versionNeededFor('deployments')}, and this daemon is an older shoald, or dockerd`,
    )
  }
}

/** @throws Exit unless the deployment succeeds */
export async function followDeployment(
  poller: Poller,
  { stack, id, detach = false, timeoutSeconds = Number.POSITIVE_INFINITY }: FollowOptions,
  progress: Pick<Progress, 'report' | 'warn'>,
): Promise<void> {
  const { clock } = poller
  const deadlineMs = clock.monotonic() + timeoutSeconds * 1000
  const rows = new Map<string, ServiceRow>()
  let shownPhase = ''
  let shownRestore = ''
  const read = (): Promise<DeploymentJson> => poller.get(`${stackPath(stack)}/deployments/${id}`)
  const statusOf = (deployment: DeploymentJson, nowMs: number): OperationStatus => {
    const { ID, State, Services = [] } = deployment
    if (State === 'superseded' || State === 'cancelled') return failed(failureText(stack, deployment))
    const { DataRestore } = deployment
    const restoreText = DataRestore?.Complete ? 'Restored' : 'Restoring'
    if (restoreText !== shownRestore)
      for (const name of DataRestore?.Volumes ?? []) progress.report(`Volume ${name}`, restoreText)
    shownRestore = restoreText
    const isRollback = State === 'rolling_back' || State === 'rolled_back' || State === 'rollback_failed'
    if (shownPhase !== `${ID} ${isRollback}`) {
      if (isRollback) progress.warn(`${printableLines(deployment.Error)}\nRolling back the stack.`)
      // A rollback has a step for every updated service that is no job.
      for (const [name, { last }] of isRollback ? rows : [])
        if (last?.Action === 'update' && isWritten(last) && !Services.some((step) => step.Name === name))
          progress.report(`Service ${name}`, 'Skipped: jobs are not run again')
      rows.clear()
    }
    shownPhase = `${ID} ${isRollback}`
    const style = { stack, isRollback, showsWrites: id !== 'current', showsTasks: !detach || isRollback }
    for (const step of Services) {
      if (!rows.has(step.Name)) rows.set(step.Name, new ServiceRow(progress, style))
      rows.get(step.Name)!.show(step, nowMs)
    }
    if (State === 'succeeded' || (detach && !isRollback && Services.every(isWritten))) return { state: 'completed' }
    if (!isInProgress(deployment)) return failed(failureText(stack, deployment) + dataRemedy(stack, deployment))
    const open = Services.filter((step) => step.State === 'applied')
    // The leader times only the deployments that it runs.
    const blocked = ID === '' ? open.filter((step) => rows.get(step.Name)!.blockedMs > BLOCKED_TIMEOUT_MS) : []
    if (blocked.length > 0) return failed(blocked.map(waitText).join('\n'))
    if (nowMs >= deadlineMs)
      return failed([...open.map(waitText), `timeout: stack ${stack} is still being deployed`].join('\n'))
    return { state: 'running' }
  }
  await followOperation(poller, {
    read,
    statusOf,
    get intervalMs() {
      return Math.max(POLL_MS, rows.size)
    },
  })
}

export const isWritten = ({ State }: StepJson): boolean =>
  State === 'applied' || State === 'converged' || State === 'failed'
const printableLines = (text: string): string =>
  text
    .split('\n')
    .map((line) => printable(line))
    .join('\n')
const waitText = ({ Name, Condition: c }: StepJson): string => printable(`service ${Name}: ${c?.Message || c?.Reason}`)

/** Returns a line that names the rollback with data, if a failed deployment has a restore point. */
const dataRemedy = (stack: string, { DataRevision, DataRestore }: DeploymentJson): string =>
  DataRevision && !DataRestore
    ? `\nIf the deploy has damaged data, this returns to the data from before it: shoal stack rollback --with-data ${stack} ${DataRevision}`
    : ''

function failureText(stack: string, { State, Error: cause, RollbackError }: DeploymentJson): string {
  const error = printableLines(cause)
  if (State === 'failed') return error
  if (State === 'rolled_back') return `the deploy failed and was rolled back: ${error}`
  if (State === 'rollback_failed')
    return `the deploy failed: ${error}\nits rollback failed too: ${printableLines(RollbackError)}`
  const next = State === 'superseded' ? `. To follow that: shoal stack wait ${stack}` : ''
  return `the deploy was ${State} by ${error}, and is not rolled back${next}`
}

/** Reports the changes of one service. */
class ServiceRow {
  blockedMs = 0
  readonly #blocked = new Stopwatch()
  readonly #stalled = new Stopwatch()
  last: StepJson | null = null
  #shown = ''

  constructor(
    private readonly progress: Pick<Progress, 'report' | 'warn'>,
    private readonly style: { readonly stack: string } & Record<'isRollback' | 'showsWrites' | 'showsTasks', boolean>,
  ) {}

  show(step: StepJson, nowMs: number): void {
    const { Name, Action, State, DependsOn, Message, Condition } = step
    const { stack, isRollback, showsWrites, showsTasks } = this.style
    const { last } = this
    this.last = step
    if (last?.State === State && State !== 'applied') return
    const report = (text: string): void => {
      if (text !== '' && text !== this.#shown) this.progress.report(`Service ${Name}`, text)
      this.#shown = text
    }
    if (!last && DependsOn.length > 0 && Action !== 'keep' && (showsWrites || State === 'pending'))
      report(`Waiting for ${DependsOn.map((name) => name.replace(`${stack}_`, '')).join(', ')}`)
    if (State === 'releasing') report('Releasing host ports')
    if (State === 'skipped' && Message) report('Error')
    if (!isWritten(step)) return
    if (showsWrites && !(last && isWritten(last))) report(isRollback ? 'Rolling back' : APPLYING[Action])
    if (State !== 'failed' && Message && Message !== last?.Message) this.progress.warn(printable(Message))
    if (showsTasks && Condition && Condition.Reason !== 'stopped') report(this.#tasksText(step, nowMs))
    if (State !== 'converged') return
    if (isRollback || Action === 'remove') report(isRollback ? 'Rolled back' : 'Removed')
    else if (showsTasks)
      report(Condition?.Reason === 'stopped' ? 'Stopped' : Action === 'keep' && showsWrites ? 'Unchanged' : 'Converged')
  }

  #tasksText({ Action, Condition }: StepJson, nowMs: number): string {
    const { State, Reason, Message, LastError, Running, Completed, Desired } = Condition!
    this.blockedMs = this.#blocked.elapsedMs(State === 'blocked' ? String(Running) : '', nowMs)
    const isStalled =
      this.#stalled.elapsedMs(`${Running} ${Message}`, nowMs) >= NOTICE_DELAY_MS && Reason !== 'monitoring'
    const why = printable(State === 'progressing' ? LastError || (isStalled ? Message : '') : Message)
    if (Action === 'keep' && !why) return ''
    if (Reason === 'scheduled' || Reason === 'completed') return Reason === 'scheduled' ? 'Scheduled' : 'Complete'
    const isUndone = Reason === 'rolling_back' || Reason === 'rolled_back'
    const verb = isUndone
      ? 'rolled back'
      : Action === 'update' && !this.style.isRollback
        ? 'running the new spec'
        : 'running'
    return (
      (Reason === 'job_running' ? `${Completed}/${Desired} complete` : `${Running}/${Desired} ${verb}`) +
      (why && `: ${why}`)
    )
  }
}
