// Submits a project's deployment and shows its progress. The result does not depend on this command.
import { randomUUID } from 'node:crypto'
import type { DeploymentJson } from '../../common/api/deployment.js'
import type { PlanJson } from '../../common/api/project-plan.js'
import { type Clock, systemClock } from '../../common/clock.js'
import { Exit } from '../command.js'
import { followOperation } from '../operation-wait.js'
import { elapsedText, Poller, SILENCE_MAX_MS, Stopwatch } from '../polling.js'
import { pollCondition } from '../service/wait.js'
import { cancelOnInterrupt, noteOnInterrupt } from '../stack/cancel.js'
import type { DeploymentBody } from '../stack/capabilities.js'
import { type PlannedStack, reportResources, type StackDeploy } from '../stack/deploy.js'
import { isInProgress, startDeployment } from '../stack/deployment.js'
import { stackPath } from '../stack/history.js'
import { waitForPredecessors } from '../stack/removed-tasks.js'
import { StepLogs, withNote } from '../stack/step-logs.js'
import { followDeployment, RolledBack } from '../stack/wait.js'
import { fetchDeployedStack } from './deployed-stack.js'
import { withHeartbeat } from './heartbeat.js'
import { unfinishedVolumesText } from './new-volumes.js'

type Print = (line: string) => void

/** How long the command waits for the services that start when the stack opens, in ms. */
const DEFERRED_TIMEOUT_MS = 60_000

/** Waits until a deployment and all its phases have ended. Returns the deployment. */
export async function followPhases(
  { api, context }: StackDeploy,
  { stack, id }: { readonly stack: string; readonly id: string },
  show: (deployment: DeploymentJson) => void,
): Promise<DeploymentJson> {
  const poller = new Poller(api, context.warn)
  const statusOf = (deployment: DeploymentJson) => {
    show(deployment)
    const isOpen = deployment.Phases?.some(({ State }) => State === 'pending' || State === 'running')
    return { state: isOpen || isInProgress(deployment) ? 'running' : 'completed' } as const
  }
  return followOperation(poller, { read: () => poller.get(`${stackPath(stack)}/deployments/${id}`), statusOf })
}

/**
 * Returns a function that prints the new lines of a deployment's phases, except those that its error has. It adds a line for each
 * minute in which a rehearsal or its check says nothing.
 */
export function phasePrinter(
  { progress, warn }: Pick<StackDeploy, 'progress' | 'warn'>,
  print: Print,
  clock: Pick<Clock, 'monotonic'> = systemClock,
): (deployment: Pick<DeploymentJson, 'Phases'>) => void {
  const shown = new Map<string, string>()
  const silence = new Stopwatch()
  let reminders = 0
  return ({ Phases = [] }) => {
    const probing = Phases.find(({ Name, State }) => State === 'running' && (Name === 'rehearse' || Name === 'check'))
    const silentMs = silence.elapsedMs(probing ? probing.Name + probing.Message : '', clock.monotonic())
    const due = Math.floor(silentMs / SILENCE_MAX_MS)
    if (due > reminders) print(`  still in progress after ${elapsedText(silentMs)}`)
    reminders = due
    for (const { Name, State, Message } of Phases) {
      const isInError =
        Name === 'undo'
          ? State !== 'running'
          : ['domains', 'copy', 'takeover', 'convert', 'import', 'rehearse', 'stop', 'check', 'monitor'].includes(
              Name,
            ) && ['failed', 'skipped'].includes(State)
      if (Message === '' || isInError || shown.get(Name) === Message) continue
      const earlier = shown.get(Name)?.split('\n') ?? []
      shown.set(Name, Message)
      progress.close()
      if (State === 'failed') warn(Message)
      else for (const line of Message.split('\n')) if (!earlier.includes(line)) print(line)
    }
  }
}

/** Submits a deployment that only copies data, and waits for it. @throws Exit unless it succeeds */
export async function copyData(run: StackDeploy, stack: string, request: DeploymentBody, print: Print): Promise<void> {
  const { api, context, progress, flags, warn } = run
  const target = { stack, id: randomUUID() }
  const copy = async (): Promise<void> => {
    await startDeployment(api, stack, { ...request, Copy: { ...request.Copy, IsDataOnly: true }, ID: target.id }, warn)
    const { State, Error: cause } = await followPhases(run, target, phasePrinter(run, print))
    if (State !== 'succeeded') throw new Exit(1, State === 'failed' ? cause : `the deploy was ${State} by ${cause}`)
  }
  await (flags.cancelOnInterrupt ? cancelOnInterrupt({ cli: context.cli, api, progress }, target, copy) : copy())
}

/** Waits until the services run that a cutover has left stopped, such as a tunnel. The deploy has succeeded in any case. */
async function awaitDeferred({ api, context, warn }: StackDeploy, names: readonly string[]): Promise<void> {
  const poller = new Poller(api, context.warn)
  const deadlineMs = poller.clock.monotonic() + DEFERRED_TIMEOUT_MS
  const isRunning = async (service: string): Promise<boolean> => {
    for await (const { condition } of pollCondition(poller, {
      service,
      acceptsRollback: true,
      isReplaced: () => false,
    })) {
      if (condition.Running >= condition.Desired) return true
      if (poller.clock.monotonic() > deadlineMs) break
    }
    return false
  }
  for (const name of names)
    if (!(await isRunning(name).catch(() => false)))
      warn(`the deploy has succeeded, but ${name} is not running yet: see shoal service explain ${name}`)
}

interface Submission {
  readonly planned: PlannedStack
  readonly request: DeploymentBody
  readonly plan: PlanJson
  readonly print: Print
}

/** Submits a deployment to the managers, and follows it. @throws Exit unless the deployment succeeds */
export async function submitAndFollow(run: StackDeploy, { planned, request, plan, print }: Submission): Promise<void> {
  const { api, context, progress, flags, warn } = run
  const target = { stack: planned.project.name, id: randomUUID() }
  const creates = planned.plan.services.some((step) => step.do === 'create')
  const before = creates ? await fetchDeployedStack(api, target.stack) : null
  if (creates) await waitForPredecessors(api, target.stack, progress)
  let printLine = print
  const show = phasePrinter(run, (line) => printLine(line))
  const deploy = async (): Promise<void> => {
    await startDeployment(api, target.stack, { ...request, ID: target.id }, warn)
    reportResources(planned, progress)
    // The services are written only after the phases before them.
    if (flags.detach && plan.Phases[0] !== 'services') return
    const poller = new Poller(api, context.warn)
    const logs = new StepLogs(api, poller.clock)
    await followDeployment(poller, { ...target, detach: flags.detach, logs, onRead: show }, progress)
  }
  // Ctrl-C undoes a takeover, since the user wants the containers back.
  const cancels = flags.cancelOnInterrupt || (plan.Takeover !== null && !flags.detach)
  const awaitUndo = async (): Promise<void> => {
    const ended = plan.Takeover && (await followPhases(run, target, () => {}).catch(() => null))
    const undo = ended?.Phases?.find(({ Name }) => Name === 'undo')
    if (undo?.Message) context.cli.err(`${undo.Message}\n`)
  }
  try {
    const client = { cli: context.cli, api, progress }
    await (cancels
      ? cancelOnInterrupt(client, target, deploy, awaitUndo)
      : noteOnInterrupt(client, target.stack, deploy))
  } catch (error) {
    if (!(error instanceof RolledBack) || !before) throw error
    const after = await fetchDeployedStack(api, target.stack).catch(() => before)
    throw new Exit(1, withNote(error.message, unfinishedVolumesText(planned.plan.services, { before, after })))
  }
  progress.close()
  if (flags.detach) return
  await awaitDeferred(run, plan.Rehearsal?.DeferredServices ?? [])
  if (!plan.Phases.includes('images')) return
  const pending = plan.Phases.includes('standby')
    ? 'its standby is still being set up'
    : 'its images are still being copied'
  await withHeartbeat(systemClock, print, async (printStep) => {
    printLine = printStep
    // The deploy has succeeded, whatever becomes of this wait.
    await followPhases(run, target, show).catch((error: Error) =>
      warn(`the deploy has succeeded, and ${pending}: ${error.message.split('\n')[0]}`),
    )
  })
}
