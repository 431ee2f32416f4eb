// `shoal volume points`, and `shoal volume restore --point`.

import type { ClusterVolumeJson } from '../../common/api/cluster-volume.js'
import type { ProjectRecordJson } from '../../common/api/project.js'
import { printable } from '../../common/printable.js'
import type { ReleaseFlags } from '../../common/rules/release-choice.js'
import {
  discardedPeriod,
  POINT_REASON_TEXTS,
  type PointRestoreJson,
  type PointRestoreStatusJson,
  type RestorePointJson,
  type StartedPointRestoreJson,
  shortPointId,
} from '../../common/rules/restore-points.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import type { Api } from '../api.js'
import { type Cli, type Command, Exit, type ListFlags, printList, readLine } from '../command.js'
import { ago, rfc3339 } from '../format/units.js'
import { followOperation } from '../operation-wait.js'
import { pollerFor } from '../polling.js'
import { volumePath } from './cluster.js'
import { releaseQuery } from './release-choice.js'
import { followRestoreDeployment } from './restore-deployment.js'
import { runningReplicas, waitForReplicas } from './stopped-tasks.js'

export interface PointRestoreFlags extends ReleaseFlags {
  readonly point: string
  /** Whether `point` is the ID of a retired copy. */
  readonly retired?: boolean
  readonly as?: string
  readonly into?: string
  readonly node?: string
  readonly force?: boolean
  readonly detach?: boolean
}

const COLUMNS = {
  ID: 'ID',
  CreatedAt: 'CREATED AT',
  Created: 'CREATED',
  Reason: 'REASON',
  Revision: 'REVISION',
  Members: 'MEMBERS',
}
const POLL_MS = 200

export function registerPoints(parent: Command, cli: Cli): void {
  parent
    .command('points')
    .description('List the restore points of a volume or group, the newest first')
    .argument('<volume>')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--no-trunc', 'do not truncate output')
    .option('-q, --quiet', 'only display IDs')
    .action(async (name: string, flags: ListFlags) => {
      const rows = (await fetchPoints(await cli.api(), name)).toReversed().map((point) => ({
        ID: printable(flags.trunc === false ? point.ID : shortPointId(point.ID)),
        CreatedAt: timeOf(point),
        Created: ago(point.AgeSeconds * 1000),
        Reason: POINT_REASON_TEXTS[point.Reason],
        Revision: String(point.Revision ?? ''),
        Members: printable(point.Members.join(',')),
      }))
      printList(
        cli,
        rows,
        { columns: COLUMNS, shown: ['ID', 'CreatedAt', 'Created', 'Reason', 'Revision'], id: 'ID' },
        flags,
      )
    })
}

export const fetchPoints = (api: Api, name: string): Promise<RestorePointJson[]> =>
  api.get<RestorePointJson[]>(`${volumePath(name)}/restore-points`)

/** Restores a point of `source`, in place or into another volume. */
export async function restoreFromPoint(cli: Cli, source: string, flags: PointRestoreFlags): Promise<void> {
  const api = await cli.api()
  const print = (line: string): void => cli.out(`${printable(line)}\n`)
  const destination = flags.into ?? flags.as
  const name = destination ?? source
  const query = {
    ...releaseQuery(flags),
    volume: source,
    as: destination,
    replace: flags.into !== undefined,
    node: flags.node,
    retired: flags.retired,
  }
  const request = (point: string, dryRun: boolean): Promise<StartedPointRestoreJson> =>
    api.post<StartedPointRestoreJson>('/shoal/restore-points/restore', { query: { ...query, point, dryRun } })

  const plan = await request(flags.point, true)
  const data = flags.retired
    ? `of the retired copy ${flags.point} of ${source}`
    : `that ${source} had at ${timeOf(plan.Point)}`
  print(destination ? `Volume ${name} gets the data ${data}.` : discardText(plan))
  for (const warning of plan.Warnings) cli.err(`WARNING: ${printable(warning)}\n`)
  if (!flags.force && !flags.as && !(await isOfSealedCopy(api, name)))
    await confirmPointRestore(cli, `This stops the tasks that use ${name}.`)
  const poller = pollerFor(api, cli)
  const replicas = flags.detach || flags.as ? [] : await runningReplicas(poller, name)
  const { ID, DeployedStack } = await request(plan.Point.ID, false)
  if (flags.detach) return
  await followOperation(
    poller,
    {
      intervalMs: POLL_MS,
      read: () => poller.get<PointRestoreStatusJson>(`${volumePath(name)}/restores/${ID}`),
      statusOf: ({ State, Message }) => ({ state: State, message: printable(Message) }),
    },
    print,
  )
  const { Home, Group } = await poller.get<ClusterVolumeJson>(volumePath(name))
  const undo = destination
    ? `shoal volume adopt --retired ${Group ?? name} ${Home?.Hostname}`
    : `shoal volume restore --point ${shortPointId(ID)} ${name}`
  print(`Restored ${name} on ${Home?.Hostname}.${flags.as ? '' : ` To undo that: ${undo}`}`)
  if (DeployedStack && (await followRestoreDeployment(cli, DeployedStack, query))) return
  if (Home) await waitForReplicas(poller, replicas, { node: Home, undo: `go back with \`${undo}\`` }, print)
}

/** Says which writes a restore in place discards. */
export function discardText({ Volume, Point }: PointRestoreJson): string {
  const period = discardedPeriod(Point.AgeSeconds)
  return `Volume ${Volume} returns to ${timeOf(Point)} (restore point ${shortPointId(Point.ID)}), which discards ${period} of writes.`
}

/** Asks for confirmation. @throws Exit unless the answer is yes */
export async function confirmPointRestore(cli: Cli, warning: string): Promise<void> {
  cli.out(`WARNING! ${printable(warning)}\nAre you sure you want to continue? [y/N] `)
  if (!/^y(es)?$/i.test((await readLine()).trim())) throw new Exit(1, 'nothing was changed: confirm, or use --force')
}

/** Whether a volume belongs to a sealed copy, whose data can be copied again. */
async function isOfSealedCopy(api: Api, volume: string): Promise<boolean> {
  const stack = (await api.get<ClusterVolumeJson>(volumePath(volume))).Labels[STACK_LABEL]
  if (stack === undefined) return false
  // A stack that is no project has no record.
  const record = await api
    .get<ProjectRecordJson>(`/shoal/stacks/${encodeURIComponent(stack)}/project`)
    .catch(() => null)
  return Boolean(record?.Copy)
}

const timeOf = ({ CreatedAt }: RestorePointJson): string => rfc3339(Date.parse(CreatedAt))
