// The end of `shoal deploy` for a protected project: what the failure of each host would do to its stack.

import type { ClusterVolumeListJson } from '../../common/api/cluster-volume.js'
import { type FailureForecast, type Forecast, groupByRemedy, impactText, survives } from '../../common/api/forecast.js'
import { standbyIntervalMs } from '../../common/rules/volume-standby.js'
import type { Project } from '../../compose/index.js'
import { addManagerCommand } from '../add-manager-command.js'
import { nameList, pollerFor } from '../polling.js'
import type { DeployContext } from './contract.js'
import { isProjectData } from './data-group.js'
import { BACKUP_LABEL, protectionLabels } from './protection.js'

/** Prints the stack's forecast, and what would improve it. */
export async function printForecast(
  deploy: DeployContext,
  project: Project,
  print: (line: string) => void,
): Promise<void> {
  const poller = pollerFor(deploy.api, deploy.context.cli)
  const backedUp = Object.values(project.volumes).flatMap(({ name, labels }) => (labels?.[BACKUP_LABEL] ? name : []))
  const { Volumes } = backedUp.length > 0 ? await poller.get<ClusterVolumeListJson>('/shoal/volumes') : { Volumes: [] }
  if (Volumes.some(({ Name, LastBackup }) => backedUp.includes(Name) && LastBackup === null))
    print(`There is no backup yet. To make the first one now: shoal backup run --stack ${project.name}`)
  const forecast = await poller.get<Forecast>('/shoal/forecast')
  const lacksStandby =
    Object.values(project.volumes).some(isProjectData) && !standbyIntervalMs(protectionLabels(project))
  const lines = forecastLines(forecast, project.name)
  // On a single host, all reasons have the same remedy.
  const isSingleHost = forecast.Failures.length === 1
  for (const line of isSingleHost ? lines.slice(0, 1) : lines) print(line)
  if (isSingleHost) print(`To survive that, add two hosts: ${addManagerCommand(deploy.api.host)}`)
  if (isSingleHost && lacksStandby) print('To keep a copy of the data on a second host: shoal protect --standby')
}

/** Formats one stack's forecast. Hosts whose failures have the same result share their lines. Pure. */
export function forecastLines({ Failures }: Forecast, stack: string): string[] {
  const byResult = new Map<string, { readonly lines: readonly string[]; readonly hosts: string[] }>()
  for (const failure of Failures) {
    const lines = resultLines(failure, stack)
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
function resultLines(failure: FailureForecast, name: string): string[] {
  const stack = failure.Stacks.find(({ Name, Type }) => Type === 'stack' && Name === name)
  if (!stack) return []
  const services = stack.Services.filter(({ Outcome }) => !survives(Outcome)).map(({ Name, Reasons }) => ({
    Name,
    Reasons: Reasons.filter(({ Kind }) => Kind !== 'quorum'),
  }))
  const lines = groupByRemedy([{ Name: 'swarm', Reasons: failure.Reasons }, ...services]).flatMap(
    ({ remedy, causes }) => [
      ...[...causes].map(([cause, names]) => `  ${nameList(names)}: ${cause}`),
      `    remedy: ${remedy}`,
    ],
  )
  return [impactText(stack), ...lines]
}
