// The end of `shoal deploy` for a protected project: what the failure of each host would do to its stack.

import {
  type FailureForecast,
  type Forecast,
  groupByRemedy,
  impactText,
  type Reason,
  survives,
} from '../../common/api/forecast.js'
import { BEING_ARMED } from '../../common/rules/volume-protection.js'
import { failoverMaxLossMs, MAX_LOSS_LABEL, standbyIntervalMs } from '../../common/rules/volume-standby.js'
import type { Project } from '../../compose/index.js'
import { addManagerCommand } from '../add-manager-command.js'
import { followOperation, type OperationStatus } from '../operation-wait.js'
import { nameList, type Poller, pollerFor, Stopwatch } from '../polling.js'
import type { DeployContext } from './contract.js'
import { dataGroupName, isProjectData } from './data-group.js'
import { distributeImages, servicesLackingImages } from './failover-images.js'
import { fetchProjectVolumes, type ProjectVolume } from './project-volumes.js'
import { BACKUP_LABEL, protectionLabels } from './protection.js'

/** How long the command waits for a standby that is not copying, in ms. Arming takes about 10 s. */
const STANDBY_TIMEOUT_MS = 45_000
/** The same while the leader reports that it arms the volume, which a busy host delays. */
const ARMING_TIMEOUT_MS = 180_000
/** The same if the leader reports an obstacle, which may be from before the deploy. */
const OBSTACLE_TIMEOUT_MS = 15_000

/** Waits for the stack's new standbys, copies the images that a failover would lack, and prints its forecast. */
export async function printForecast(
  deploy: DeployContext,
  project: Project,
  print: (line: string) => void,
): Promise<void> {
  const poller = pollerFor(deploy.api, deploy.context.cli)
  const volumes = await waitForStandbys(poller, project, print)
  if (volumes.some(({ labels, current }) => labels[BACKUP_LABEL] && current.LastBackup === null))
    print(`There is no backup yet. To make the first one now: shoal backup run --stack ${project.name}`)
  let forecast = await poller.get<Forecast>('/shoal/forecast')
  const services = servicesLackingImages(forecast, project.name)
  const standbyIds = volumes.flatMap(({ current }) => current.Standby?.NodeID ?? [])
  if (services.length > 0 && standbyIds.length > 0) {
    await distributeImages(deploy, { services, standbyIds }, print)
    forecast = await poller.get<Forecast>('/shoal/forecast')
  }
  const lacksStandby = volumes.some(isProjectData) && !standbyIntervalMs(protectionLabels(project))
  const isFailoverDeferred =
    failoverMaxLossMs(protectionLabels(project)) > 0 && !volumes.some(({ labels }) => failoverMaxLossMs(labels))
  // Older managers advise labels on a volume, which would take it out of the project's group.
  const remedyOf = ({ Kind, Cause, Remedy }: Reason): string => {
    if (Kind !== 'volume' || !Cause.includes(dataGroupName(project))) return Remedy
    if (lacksStandby) return 'run `shoal protect --standby`, and deploy again'
    return isFailoverDeferred && Remedy.includes(MAX_LOSS_LABEL) ? 'run three managers, and deploy again' : Remedy
  }
  const lines = forecastLines(forecast, project.name, remedyOf)
  // On a single host, all reasons have the same remedy.
  const isSingleHost = forecast.Failures.length === 1
  for (const line of isSingleHost ? lines.slice(0, 1) : lines) print(line)
  if (isSingleHost) print(`To survive that, add two hosts: ${addManagerCommand(deploy.api.host)}`)
  if (isSingleHost && lacksStandby) print('To keep a copy of the data on a second host: shoal protect --standby')
}

function waitForStandbys(poller: Poller, project: Project, print: (line: string) => void): Promise<ProjectVolume[]> {
  const stopwatch = new Stopwatch()
  const statusOf = (volumes: ProjectVolume[], nowMs: number): OperationStatus => {
    const waiting = volumes.find(lacksProtection)?.current
    if (!waiting) return { state: 'completed' }
    const { Group, Name, Standby, Protection } = waiting
    const name = Group ?? Name
    const isCopying = Standby?.State === 'copying' && Standby.Error === ''
    const usualMs = Protection?.Reason === BEING_ARMED ? ARMING_TIMEOUT_MS : STANDBY_TIMEOUT_MS
    const timeoutMs = Protection?.Lost && Standby?.State !== 'ready' ? OBSTACLE_TIMEOUT_MS : usualMs
    if (stopwatch.elapsedMs(isCopying ? '' : name, nowMs) >= timeoutMs)
      return { state: 'completed', message: `${name} is not protected: ${Protection?.Reason ?? 'see `shoal status`'}` }
    return { state: 'running', message: `Waiting for the standby of ${name}; Ctrl-C ends only the waiting` }
  }
  return followOperation(poller, { read: () => fetchProjectVolumes(poller, project), statusOf }, print)
}

/** Whether a volume lacks the standby or the automatic failover that its labels ask for. */
function lacksProtection({ labels, current }: ProjectVolume): boolean {
  const condition = current.Protection?.Condition
  if (!standbyIntervalMs(labels) || condition === 'protected') return false
  return condition !== 'manual' || failoverMaxLossMs(labels) > 0
}

/** Formats one stack's forecast. Hosts whose failures have the same result share their lines. Pure. */
export function forecastLines(
  { Failures }: Forecast,
  stack: string,
  remedyOf = (reason: Reason): string => reason.Remedy,
): string[] {
  const byResult = new Map<string, { readonly lines: readonly string[]; readonly hosts: string[] }>()
  for (const failure of Failures) {
    const lines = resultLines(failure, stack, remedyOf)
    const result = byResult.get(lines.join('\n')) ?? { lines, hosts: [] }
    result.hosts.push(...failure.Nodes.map(({ Hostname }) => Hostname))
    if (lines.length > 0) byResult.set(lines.join('\n'), result)
  }
  return [...byResult.values()].flatMap(({ hosts, lines: [impact, ...reasons] }) => [
    `If ${hosts.length > 1 ? 'one of ' : ''}${nameList(hosts)} fails: stack ${stack} ${impact}`,
    ...reasons,
  ])
}

/** The impact on the stack, followed by each reason for which it would need an operator. */
function resultLines(failure: FailureForecast, name: string, remedyOf: (reason: Reason) => string): string[] {
  const stack = failure.Stacks.find(({ Name, Type }) => Type === 'stack' && Name === name)
  if (!stack) return []
  const services = stack.Services.filter(({ Outcome }) => !survives(Outcome)).map(({ Name, Reasons }) => ({
    Name,
    Reasons: Reasons.filter(({ Kind }) => Kind !== 'quorum').map((reason) => ({ ...reason, Remedy: remedyOf(reason) })),
  }))
  const lines = groupByRemedy([{ Name: 'swarm', Reasons: failure.Reasons }, ...services]).flatMap(
    ({ remedy, causes }) => [
      ...[...causes].map(([cause, names]) => `  ${nameList(names)}: ${cause}`),
      `    remedy: ${remedy}`,
    ],
  )
  return [impactText(stack), ...lines]
}
