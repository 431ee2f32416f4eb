// Shows the progress of a deployment, and turns its result into an exit status.

import {
  BLOCKED_TIMEOUT_MS,
  DEPLOYMENT_WAIT_MAX_MS,
  type DeploymentJson,
  type StepJson,
} from '../../common/api/deployment.js'
import { printable } from '../../common/printable.js'
import { dataRollbackStep } from '../../common/rules/rollback-steps.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import type { Progress } from '../compose/progress.js'
import { failed, followOperation, type OperationStatus } from '../operation-wait.js'
import { Poller } from '../polling.js'
import { needsShoal } from '../versioned-options.js'
import { listDeployments } from './capabilities.js'
import { isInProgress } from './deployment.js'
import { stackNotFound, stackPath } from './history.js'
import { isWritten, type RowProgress, ServiceRow } from './service-row.js'
import { StepLogs } from './step-logs.js'

export { isWritten }

const POLL_MS = 100
/** The maximum number of services whose long wait is reported again. */
const REMINDERS_MAX = 5

export interface FollowOptions {
  readonly stack: string
  /** The deployment's id, or "current". */
  readonly id: string
  /** Returns once all services are written. */
  readonly detach?: boolean | undefined
  /** Ends the wait, and not the deployment. */
  readonly timeoutSeconds?: number | undefined
  /** Adds the last lines of tasks to the progress and to the error. */
  readonly logs?: StepLogs | undefined
  /** Receives each state of the deployment, after its services are shown. */
  readonly onRead?: (deployment: DeploymentJson) => void
}

/** The failure of a deploy whose rollback has run, with or without success. */
export class RolledBack extends Exit {}

/** Runs `stack wait`, which follows the stack's last deployment. */
export async function waitForStack(api: Api, options: Omit<FollowOptions, 'id'>, progress: Progress): Promise<void> {
  const { stack } = options
  // A node that is no manager answers as one without a leader does, and waiting would not help.
  const { Swarm } = await api.get<{ Swarm?: { ControlAvailable?: boolean } }>('/info')
  if (!Swarm?.ControlAvailable) await listDeployments(api, stack)
  try {
    const poller = new Poller(api, (line) => progress.warn(line))
    await followDeployment(poller, { ...options, id: 'current', logs: new StepLogs(api, poller.clock) }, progress)
  } catch (e) {
    if (!(e instanceof ApiError) || e.status !== 404) throw e
    if (await listDeployments(api, stack)) throw stackNotFound(stack)
    throw new Exit(1, needsShoal('stack wait', api.host))
  }
}

/** Shows the progress of a deployment until it ends. @throws Exit unless the deployment succeeds */
export async function followDeployment(
  poller: Poller,
  { stack, id, detach = false, timeoutSeconds = Number.POSITIVE_INFINITY, logs, onRead }: FollowOptions,
  progress: RowProgress,
): Promise<void> {
  const { clock } = poller
  const deadlineMs = clock.monotonic() + timeoutSeconds * 1000
  const rows = new Map<string, ServiceRow>()
  let shownPhase = ''
  let shownRestore = ''
  let version = 0
  const read = async (): Promise<DeploymentJson> => {
    // The daemon answers when the cluster has changed. An older one answers at once, and without a version.
    const after = deadlineMs - clock.monotonic() > DEPLOYMENT_WAIT_MAX_MS ? version : undefined
    const deployment = await poller.get<DeploymentJson>(`${stackPath(stack)}/deployments/${id}`, { after })
    version = deployment.Version ?? 0
    await logs?.update(deployment)
    return deployment
  }
  const statusOf = (deployment: DeploymentJson, nowMs: number): OperationStatus => {
    const { ID, State, Phases = [] } = deployment
    // The steps of the services wait for the phases before theirs.
    const isDue = !Phases.some(
      ({ Name, State: state }) => Name === 'services' && (state === 'pending' || state === 'skipped'),
    )
    const Services = (isDue && deployment.Services) || []
    if (State === 'superseded' || State === 'cancelled') return failed(failureText(stack, deployment))
    if (deployment.Rehearsal?.RestoreError)
      return failed(`${printableLines(deployment.Error)}\n${closedText(stack, deployment)}`)
    const { DataRestore } = deployment
    const restoreText = DataRestore?.Complete ? 'Restored' : 'Restoring'
    if (restoreText !== shownRestore)
      for (const name of DataRestore?.Volumes ?? []) progress.report(`Volume ${name}`, restoreText)
    shownRestore = restoreText
    const isRollback = State === 'rolling_back' || State === 'rolled_back' || State === 'rollback_failed'
    if (shownPhase !== `${ID} ${isRollback}`) {
      if (isRollback) progress.warn(`${printableLines(deployment.Error)}\nRolling back the stack.`)
      // A rollback has a step for every updated service, except for jobs that run once.
      for (const [name, { last }] of isRollback ? rows : [])
        if (last?.Action === 'update' && isWritten(last) && !Services.some((step) => step.Name === name))
          progress.report(`Service ${name}`, 'Skipped: jobs are not run again')
      rows.clear()
    }
    shownPhase = `${ID} ${isRollback}`
    const style = { stack, isRollback, showsWrites: id !== 'current', showsTasks: !detach || isRollback }
    for (const step of Services)
      rows.getOrInsertComputed(step.Name, () => new ServiceRow(progress, style)).show(step, nowMs)
    onRead?.(deployment)
    if (State === 'succeeded') for (const line of pathLines(deployment)) progress.warn(line)
    if (State === 'succeeded' || (detach && isDue && !isRollback && Services.every(isWritten)))
      return { state: 'completed' }
    if (!isInProgress(deployment)) {
      const text =
        failureText(stack, deployment) +
        dataRemedy(stack, deployment) +
        (logs?.failureText(stack, deployment) ?? '') +
        mismatchLine(stack, deployment)
      throw isRollback ? new RolledBack(1, text) : new Exit(1, text)
    }
    const open = Services.filter((step) => step.State === 'applied')
    // A step that waits for a dependency has nothing to add to that one's line.
    const reminded = open.length > 0 ? open : Services.filter((step) => !isWritten(step) && step.State !== 'skipped')
    for (const { Name } of reminded.slice(0, REMINDERS_MAX)) rows.get(Name)!.remind(nowMs, logs?.lastLine(Name))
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
    waitedMs: ({ WaitedMs = 0 }) => WaitedMs,
    get intervalMs() {
      return Math.max(POLL_MS, rows.size)
    },
  })
}

const printableLines = (text: string): string =>
  text
    .split('\n')
    .map((line) => printable(line))
    .join('\n')
const waitText = ({ Name, Condition: c }: StepJson): string => printable(`service ${Name}: ${c?.Message || c?.Reason}`)

/** Returns a line that names the rollback with data, if a failed deployment has a restore point. */
const dataRemedy = (stack: string, { DataRevision, DataRestore }: DeploymentJson): string =>
  DataRevision && !DataRestore ? `\n${dataRollbackStep(stack, DataRevision).text.replace(/^if/, 'If')}` : ''

/** Returns a line that says what runs on what, if the rollback has left the earlier release on migrated data. */
const mismatchLine = (stack: string, { DataMismatch }: DeploymentJson): string =>
  DataMismatch ? `\n${printable(`The data was not rolled back: stack ${stack} ${DataMismatch}.`)}` : ''

/** The leader's messages about writable paths, without those that an error has. */
export const pathLines = ({ Paths = [], Error: error, RollbackError }: DeploymentJson): string[] =>
  Paths.flatMap(({ Message }) => (`${error}\n${RollbackError}`.includes(Message) ? [] : printable(Message)))

const failureText = (stack: string, deployment: DeploymentJson): string =>
  [
    stateText(stack, deployment),
    ...(deployment.FailedPages ?? []).map((page) => `  ${printable(page)}`),
    ...pathLines(deployment),
    ...phaseLines(deployment),
    ...rehearsalLines(deployment),
  ].join('\n')

/** Says that the undo of a rehearsed deploy cannot restore the data. */
export const closedText = (stack: string, { Rehearsal }: DeploymentJson): string =>
  printable(`Stack ${stack} stays closed, since ${Rehearsal?.RestoreError}. For the remedies, see \`shoal status\`.`)

const rehearsalLines = ({ Rehearsal }: DeploymentJson): string[] =>
  Rehearsal?.Message && Rehearsal.Result !== 'interrupted'
    ? [...(Rehearsal.FailedPages ?? []).map((page) => `  ${printable(page)}`), printable(Rehearsal.Message)]
    : []

/** Returns the lines that say what a deployment that has not succeeded has done to the data in its other phases. */
const phaseLines = ({ Phases = [] }: DeploymentJson): string[] =>
  Phases.flatMap(({ Name, State, Message }) => {
    if (Name === 'undo')
      return State === 'running' ? 'The leader is undoing the takeover.' : Message ? printableLines(Message) : []
    if (Name !== 'convert' || Message === '') return []
    return State === 'succeeded'
      ? `The conversion stays. ${printable(Message)}`
      : State === 'skipped'
        ? printable(Message)
        : []
  })

function stateText(
  stack: string,
  { State, Error: cause, RollbackError, Services = [], Paths }: DeploymentJson,
): string {
  const error = printableLines(cause)
  if (State === 'failed') return error
  if (State === 'rolled_back') return `the deploy failed and was rolled back: ${error}`
  if (State === 'rollback_failed' && Paths && Services.every((step) => step.State === 'converged'))
    return `the deploy failed: ${error}\nits services were rolled back, but not all files: ${printableLines(RollbackError)}`
  if (State === 'rollback_failed')
    return `the deploy failed: ${error}\nits rollback failed too: ${printableLines(RollbackError)}`
  const next = State === 'superseded' ? `. To follow that: shoal stack wait ${stack}` : ''
  return `the deploy was ${State} by ${error}, and is not rolled back${next}`
}
