// The step of `shoal deploy` that gives existing data the group and the size in its labels. It compares the labels with
// what the nodes report, and stores nothing, so the next deploy continues an interrupted one.

import type { ClusterVolumeJson, MoveJson } from '../../common/api/cluster-volume.js'
import type { NodeNameJson } from '../../common/api/node.js'
import { asksForConversion } from '../../common/rules/conversion-remedy.js'
import { LABELS } from '../../common/rules/label-table.js'
import { isSharedLabel, labelledGroup } from '../../common/rules/volume-group.js'
import { labelledSizeBytes, requireSizeForData } from '../../common/rules/volume-size.js'
import { secondsText } from '../../common/rules/volume-standby.js'
import { binarySize, humanSize } from '../../common/size.js'
import type { Project } from '../../compose/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { nameList, type Poller, pollerFor } from '../polling.js'
import type { StackDeploy } from '../stack/deploy.js'
import { volumePath } from '../volume/cluster.js'
import { waitForMove } from '../volume/move.js'
import { runningReplicas, waitForReplicas } from '../volume/stopped-tasks.js'
import type { DeployContext } from './contract.js'
import { activeCopy, fetchProjectVolumes, measureVolumes, type ProjectVolume } from './project-volumes.js'

/** One move that converts a group, or a volume outside all groups. */
export interface Conversion {
  /** The name of the group or volume that results. */
  readonly name: string
  /** Its volumes that exist. */
  readonly volumes: readonly ClusterVolumeJson[]
  /** The names of those that join or leave a group. */
  readonly regrouped: readonly string[]
  /** 0 for no size limit. */
  readonly sizeBytes: number
  readonly node: NodeNameJson
}

/** The downtime of a move, rounded up from docs/performance.md: at worst, all data is read once more. */
const DOWNTIME_MS = 2000
const DOWNTIME_MS_PER_BYTE = 1500 / 1e9
/** How long the leader may take to copy the mounts' labels to a volume, in ms. */
const LABELS_TIMEOUT_MS = 30_000
const POLL_MS = 200

/** Drops the managers' advice to convert volumes by hand. */
export const withoutConversionWarnings = (run: StackDeploy): StackDeploy => ({
  ...run,
  warn(text) {
    if (!asksForConversion(text)) run.warn(text)
  },
})

/** Finds the conversions that a stack's volumes need. Data stays on its node, unless its group is on another. Pure. */
export function neededConversions(stack: string, all: readonly ProjectVolume[]): Conversion[] {
  const wantedGroup = ({ current, labels }: ProjectVolume): string =>
    labelledGroup(labels, stack) ?? current.Group ?? ''
  const resultOf = (volume: ProjectVolume): string => wantedGroup(volume) || volume.current.Name
  // A member whose labels do not name its group has no say in the group's size.
  const deciding = all.filter(({ current, labels }) => !current.Group || labelledGroup(labels, stack) !== null)
  return [...new Set(deciding.map(resultOf))].flatMap((name) => {
    const members = deciding.filter((volume) => resultOf(volume) === name)
    const regrouped = members.filter((volume) => wantedGroup(volume) !== (volume.current.Group ?? ''))
    const { current, labels } = members.find((volume) => !regrouped.includes(volume)) ?? members[0]!
    const copy = activeCopy(current)!
    const sizeBytes = labelledSizeBytes(labels)
    // A file system grows in place.
    const isResized = sizeBytes !== null && (copy.FileSystem ? sizeBytes < copy.FileSystem.Size : sizeBytes > 0)
    if (regrouped.length === 0 && !isResized) return []
    return {
      name,
      volumes: members.map((volume) => volume.current),
      regrouped: regrouped.map((volume) => volume.current.Name),
      sizeBytes: sizeBytes ?? 0,
      node: copy,
    }
  })
}

const fetchConversions = async (api: Pick<Api, 'get'>, project: Project): Promise<Conversion[]> =>
  neededConversions(project.name, await fetchProjectVolumes(api, project))

/** Returns the plan's lines for the conversions, and for the restart that new labels cause. @throws conflict `sizeBelowData` */
export async function planConversions({ api }: DeployContext, project: Project): Promise<string[]> {
  const existing = await fetchProjectVolumes(api, project)
  const conversions = neededConversions(project.name, existing)
  const lines = restartLines(existing, conversions.length > 0)
  for (const conversion of conversions) {
    const { name, volumes, sizeBytes } = conversion
    const dataBytes = await measureVolumes(api, volumes)
    // The size of a volume that leaves a group is not known by itself.
    if (dataBytes !== null && volumes.every(({ Group }) => !Group || Group === name))
      requireSizeForData(name, { sizeBytes, dataBytes })
    const downtime =
      dataBytes === null ? 'the last changes' : `about ${secondsText(DOWNTIME_MS + dataBytes * DOWNTIME_MS_PER_BYTE)}`
    lines.push(
      `Convert ${describe(conversion)}`,
      `  ${dataBytes === null ? 'The data' : humanSize(dataBytes, 3)} is copied while the services run. Then those that mount it stop for ${downtime}, plus their own time to stop and start`,
    )
  }
  return lines
}

/** Names the services whose tasks are replaced because the protection of their volumes changes. */
function restartLines(volumes: readonly ProjectVolume[], isConverted: boolean): string[] {
  const changedKeys = ({ current, labels }: ProjectVolume): string[] =>
    Object.keys({ ...current.Labels, ...labels }).filter(
      (key) => isSharedLabel(key) && !LABELS[key]?.appliesLive && current.Labels[key] !== labels[key],
    )
  const changed = volumes.filter((volume) => volume.current.Group && changedKeys(volume).length > 0)
  const services = [...new Set(changed.flatMap(({ current }) => current.Services))]
  if (services.length === 0) return []
  return [
    `Restart ${nameList(services)} to apply ${nameList([...new Set(changed.flatMap(changedKeys))])}`,
    `  Each stops as in any update, and jobs run again${isConverted ? '. The conversion then stops the services a second time' : ''}`,
  ]
}

function describe({ name, regrouped, sizeBytes, node }: Conversion): string {
  const size = sizeBytes ? `a size of ${binarySize(sizeBytes)}` : 'no size limit'
  if (regrouped.length === 0) return `${name} on ${node.Hostname} to ${size}`
  const change = regrouped.includes(name) ? 'out of its group' : `into ${name}`
  return `${nameList(regrouped)} ${change} on ${node.Hostname}, with ${size}`
}

/** Runs the conversions of a deployed project, and waits for its tasks. */
export async function convertData(
  deploy: DeployContext,
  project: Project,
  print: (line: string) => void,
): Promise<void> {
  const poller = pollerFor(deploy.api, deploy.context.cli)
  const done = new Set<string>()
  for (;;) {
    // One move can convert several groups, so the rest is planned again.
    const next = (await fetchConversions(poller, project)).find(({ name }) => !done.has(name))
    if (!next) return
    if (deploy.flags.detach) {
      deploy.progress.warn(`${next.name} is not converted with --detach: run \`shoal deploy\` without it`)
      return
    }
    done.add(next.name)
    print(`Converting ${describe(next)}`)
    await convert(deploy.api, poller, next, (line) => print(`  ${line}`))
  }
}

async function convert(api: Api, poller: Poller, conversion: Conversion, print: (line: string) => void): Promise<void> {
  const { name, node, regrouped } = conversion
  const moved = regrouped[0] ?? name
  const replicas = await runningReplicas(poller, moved)
  try {
    if (regrouped.length === 0) await waitForSizeLabel(poller, conversion)
    // If this move is in progress already, the managers return it.
    const move = await api.post<MoveJson>(`${volumePath(moved)}/move`, { query: { node: node.NodeID } })
    await waitForMove(poller, move, print)
  } catch (error) {
    const remedy =
      error instanceof ApiError && error.status === 403
        ? `Ask an admin to run \`shoal volume move ${moved} ${node.Hostname}\`.`
        : 'Run `shoal deploy` again to finish.'
    throw new Exit(1, `the stack is deployed, but ${name} is not converted: ${(error as Error).message}\n${remedy}`)
  }
  const undo = `go back to the old copy with \`shoal volume adopt --retired ${moved} ${node.Hostname}\``
  await waitForReplicas(poller, replicas, { node, undo }, print)
}

/** Waits until the volume has the size label of its mounts. A new size restarts no task, so a deployment can end before that. */
async function waitForSizeLabel(poller: Poller, { name, sizeBytes }: Conversion): Promise<void> {
  const deadlineMs = poller.clock.monotonic() + LABELS_TIMEOUT_MS
  while ((labelledSizeBytes((await poller.get<ClusterVolumeJson>(volumePath(name))).Labels) ?? 0) !== sizeBytes) {
    if (poller.clock.monotonic() > deadlineMs) throw new Error('its services disagree on its size: see `shoal status`')
    await poller.clock.sleep(POLL_MS)
  }
}
