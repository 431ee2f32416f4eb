// Ends a deployment where it is, without a rollback.

import { constants } from 'node:os'
import { type DeploymentJson, notAwaitedText } from '../../common/api/deployment.js'
import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import type { Progress } from '../compose/progress.js'
import { followOperation } from '../operation-wait.js'
import { nameList, Poller } from '../polling.js'
import { needsShoal } from '../versioned-options.js'
import { listDeployments } from './capabilities.js'
import { isInProgress } from './deployment.js'
import { hasServices, stackNotFound, stackPath } from './history.js'
import { closedText, isWritten, pathLines } from './wait.js'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/** How long a cancel waits for the rollback of a rehearsed deploy, in ms. */
const ROLLBACK_WAIT_MS = 120_000

interface Target {
  readonly stack: string
  readonly id: string
}

/** Cancels the stack's deployment, if one is in progress. */
export async function cancelDeployment(api: Api, stack: string): Promise<void> {
  const running = (await listDeployments(api, stack))?.find(isInProgress)
  if (!running) return
  await api.post(`${stackPath(stack)}/deployments/cancel`)
  if (running.Rehearsal) await awaitRollback(api, { stack, id: running.ID })
}

/** Returns the deployment once it has ended. A cancel ends a rehearsed one only after its rollback, which may wait for a node. */
function awaitRollback(api: Api, { stack, id }: Target, keepsData = false): Promise<DeploymentJson> {
  const poller = new Poller(api, () => {})
  const deadlineMs = poller.clock.monotonic() + ROLLBACK_WAIT_MS
  return followOperation(poller, {
    read: () => poller.get<DeploymentJson>(`${stackPath(stack)}/deployments/${id}`),
    statusOf: (deployment, nowMs) => {
      const mayEnd = keepsData || !deployment.Rehearsal?.RestoreError
      return { state: isInProgress(deployment) && mayEnd && nowMs < deadlineMs ? 'running' : 'completed' }
    },
  })
}

/**
 * Lets the undo of a rehearsed deploy roll back the services without the data. Returns false if the stack has no such undo.
 * @throws Exit unless the earlier revision runs; ApiError if the data is being restored
 */
export async function endUndoWithoutData(
  cli: Cli,
  stack: string,
  { dryRun, detach }: { readonly dryRun?: boolean; readonly detach?: boolean },
): Promise<boolean> {
  const api = await cli.api()
  const running = (await listDeployments(api, stack))?.find(isInProgress)
  if (!running) return false
  const target = { stack, id: running.ID }
  const path = `${stackPath(stack)}/deployments/${running.ID}`
  const { Phases = [], Rehearsal } = await api.get<DeploymentJson>(path)
  const isUndoing = Phases.some(({ Name, State }) => Name === 'restore' && State === 'running')
  if (!isUndoing || Rehearsal?.RestoreError === undefined) return false
  cli.out(
    `${dryRun ? 'DRY-RUN MODE -  ' : ''}The earlier revision starts on the data that the failed deploy has left.\n`,
  )
  if (dryRun) return true
  await api.post(`${path}/cancel`, { query: { keepData: true } })
  if (detach) return true
  const { State } = await awaitRollback(api, target, true)
  const text = await resultText(api, target)
  if (State !== 'rolled_back') throw new Exit(1, text.trimEnd())
  cli.out(text)
  return true
}

/** Runs `stack cancel`. */
export async function cancelStack(cli: Cli, stack: string, isForced = false): Promise<void> {
  const api = await cli.api()
  const deployments = await listDeployments(api, stack)
  if (!deployments) throw new Exit(1, needsShoal('stack cancel', api.host))
  const id = deployments.find(isInProgress)?.ID
  if (id === undefined) {
    if (deployments.length === 0 && !(await hasServices(api, stack))) throw stackNotFound(stack)
    return cli.err(`No deploy of stack ${printable(stack)} is in progress\n`)
  }
  await api.post(`${stackPath(stack)}/deployments/${id}/cancel`, isForced ? { query: { force: true } } : {})
  if (deployments.find(isInProgress)?.Rehearsal) await awaitRollback(api, { stack, id })
  cli.out(await resultText(api, { stack, id }))
}

/** Runs `work`. If Ctrl-C ends the process meanwhile, it first prints that the leader goes on with the deployment. */
export async function noteOnInterrupt(
  { cli, progress }: { readonly cli: Cli; readonly progress: Progress },
  stack: string,
  work: () => Promise<void>,
): Promise<void> {
  await withSignals(['SIGINT'], work, async () => {
    progress.close()
    cli.err(
      `\nThe cluster goes on with a deploy that it has accepted. To follow it: shoal stack wait ${stack}\nTo cancel it: shoal stack cancel ${stack}\n`,
    )
  })
}

/** Runs `work`. If a signal arrives meanwhile, it cancels the deployment, and then ends the process by that signal. */
export async function cancelOnInterrupt(
  { cli, api, progress }: { readonly cli: Cli; readonly api: Api; readonly progress: Progress },
  { stack, id }: Target,
  work: () => Promise<void>,
  afterCancel?: () => Promise<void>,
): Promise<void> {
  await withSignals(SIGNALS, work, async () => {
    progress.close()
    const poller = new Poller({ get: (path) => api.post(path) }, (line) => progress.warn(line))
    const text = await poller
      .get(`${stackPath(stack)}/deployments/${id}/cancel`)
      .then(() => resultText(api, { stack, id }))
      .catch((e: Error) => `${e.message}\nThe deploy may continue. To cancel it: shoal stack cancel ${stack}\n`)
    cli.err(text)
    await afterCancel?.()
  })
}

/** Runs `work`. If one of the signals arrives meanwhile, it runs `handle`, and then ends the process by that signal. */
async function withSignals(
  names: readonly NodeJS.Signals[],
  work: () => Promise<void>,
  handle: () => Promise<void>,
): Promise<void> {
  const { promise: interrupted, resolve: onSignal } = Promise.withResolvers<NodeJS.Signals>()
  // The terminal or the reader of a pipe may end before this process gets its signal.
  process.stderr.on('error', () => {})
  // Further signals are ignored: shells and CI runners often send several.
  for (const name of names) process.on(name, onSignal)
  let signal: NodeJS.Signals | null
  try {
    signal = await Promise.race([interrupted, work().then(() => null)])
    if (signal === null) return
    await handle()
    await new Promise((resolve) => process.stderr.write('', resolve))
  } finally {
    for (const name of names) process.off(name, onSignal)
  }
  process.kill(process.pid, signal)
  // The first process of a container is not ended by that.
  throw new Exit(128 + constants.signals[signal])
}

async function resultText(api: Api, { stack, id }: Target): Promise<string> {
  const deployment = await api.get<DeploymentJson>(`${stackPath(stack)}/deployments/${id}`)
  const { State, Services = [] } = deployment
  if (deployment.Rehearsal?.RestoreError) return `${closedText(stack, deployment)}\n`
  if (deployment.Rehearsal && isInProgress(deployment))
    return `The leader brings stack ${stack} and its data to one revision. To follow that: shoal stack wait ${stack}\nTo wait only for the data: shoal stack cancel --force ${stack}\n`
  if (State === 'rolled_back' && deployment.Rehearsal) {
    const notAwaited = Services.flatMap(({ Name, Message }) => (Message === notAwaitedText(Name) ? Message : []))
    return textOf([`Rolled back the deploy of stack ${stack}`, deployment.Rehearsal.Message, ...notAwaited])
  }
  const changes = Services.filter((step) => step.Action !== 'keep')
  const line = (label: string, isChanged: boolean): string[] => {
    const names = changes.filter((step) => isWritten(step) === isChanged).map((step) => step.Name)
    return names.length > 0 ? [`${label}: ${nameList(names)}`] : []
  }
  const lines =
    State === 'cancelled'
      ? [
          `Cancelled the deploy of stack ${stack}`,
          ...line('Already changed, and not rolled back', true),
          ...line('Not changed', false),
        ]
      : [`The deploy of stack ${stack} had already ended: ${State.replace('_', ' ')}`]
  // The message of the release phase says whether the standby has the new data.
  const release = deployment.Phases?.find(({ Name }) => Name === 'release')?.Message
  return textOf([...lines, ...(release ? [release] : []), ...pathLines(deployment)])
}

const textOf = (lines: readonly string[]): string => lines.map((text) => `${printable(text)}\n`).join('')
