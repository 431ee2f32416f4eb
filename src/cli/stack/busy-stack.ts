// Waits while a project's stack is closed, or has a running job that the command would stop (docs/reference/projects.md,
// "Concurrent deploys"). The cluster stores nothing about the wait, so a command that dies leaves nothing behind.
import { JOB_WAIT_MS } from '../../common/api/deployment.js'
import type { PlanJson } from '../../common/api/project-plan.js'
import { systemClock } from '../../common/clock.js'
import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { elapsedText, SILENCE_MAX_MS } from '../polling.js'
import type { DeploymentBody } from './capabilities.js'
import { fetchPlan, StackBusy } from './deployment.js'

/** The shortest pause between two dry runs, in ms. */
const POLL_MS = 1000
/** How many times longer than a dry run the pause after it is. A plan asks the nodes, so it can be expensive. */
const PAUSE_FACTOR = 4

/** Returns the plan's warning about the running jobs that it would stop; "" if it has none. */
export const runningJobsText = (plan: PlanJson | undefined): string =>
  plan?.Warnings.find(({ Code }) => Code === 'job_running')?.Message ?? ''

/** @throws StackBusy if the plan of this request would stop a running job */
export function requireNoRunningJobs(plan: PlanJson | undefined, stack: string, request: DeploymentBody): void {
  const reason = runningJobsText(plan)
  if (reason) throw new StackBusy(reason, stack, request)
}

/** Says why a request has to wait; "" if it need not. Any other refusal is left to the next plan. */
export const busyReason = (api: Api, stack: string, request: DeploymentBody): Promise<string> =>
  fetchPlan(api, stack, request, () => {}).then(runningJobsText, (error: unknown) =>
    error instanceof StackBusy ? error.reason : '',
  )

interface WaitOptions {
  readonly context: Context
  readonly progress: Progress
  readonly timeoutSeconds: number | undefined
}

/** Runs a rollback. Whenever the stack is busy, it waits, and then runs it again from the start. @throws as `busyWaiter` */
export async function retryWhileBusy(options: WaitOptions, attempt: () => Promise<void>): Promise<void> {
  const wait = busyWaiter(options)
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (!(error instanceof StackBusy)) throw error
      await wait(error)
    }
  }
}

/** Returns a function that waits until a stack is no longer busy. It throws StackBusy when all waits together have taken too long. */
export function busyWaiter({ context, progress, timeoutSeconds }: WaitOptions): (busy: StackBusy) => Promise<void> {
  const limitMs = timeoutSeconds === undefined ? JOB_WAIT_MS : timeoutSeconds * 1000
  const say = (line: string): void => context.cli.err(`${printable(line, 2000)}\n`)
  let waitedMs = 0
  return async ({ reason: first, stackName: stack, request }: StackBusy): Promise<void> => {
    progress.close()
    const api = await context.api()
    const startMs = systemClock.monotonic() - waitedMs
    let shown = { reason: '', atMs: 0 }
    let pauseMs = POLL_MS
    for (let reason = first; reason !== ''; waitedMs = systemClock.monotonic() - startMs) {
      if (waitedMs >= limitMs) throw new StackBusy(`timeout after ${elapsedText(limitMs)}: ${reason}`, stack, request)
      if (reason !== shown.reason || waitedMs - shown.atMs >= SILENCE_MAX_MS) {
        if (reason === shown.reason) say(`  still waiting after ${elapsedText(waitedMs)}`)
        else say(`Waiting for up to ${elapsedText(limitMs - waitedMs)}, since ${reason}`)
        shown = { reason, atMs: waitedMs }
      }
      await systemClock.sleep(Math.min(pauseMs, limitMs - waitedMs))
      const askedMs = systemClock.monotonic()
      reason = await busyReason(api, stack, request)
      pauseMs = Math.max(POLL_MS, PAUSE_FACTOR * (systemClock.monotonic() - askedMs))
    }
    say(`Planning again after ${elapsedText(waitedMs)}`)
  }
}
