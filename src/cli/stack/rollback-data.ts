// What `stack rollback --with-data` says before and after the rollback.
import type { DeploymentJson } from '../../common/api/deployment.js'
import { parseNonNegativeDuration } from '../../common/duration.js'
import { printable } from '../../common/printable.js'
import { type DataRollbackJson, shortPointId } from '../../common/rules/restore-points.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import { discardText } from '../volume/points.js'
import { stackPath } from './history.js'

interface DataFlags {
  readonly withData?: boolean
  readonly keepData?: boolean
  readonly maxAge?: string
  readonly force?: boolean
}

/** @throws Exit if the flags about the data contradict each other, or one is invalid */
export function checkDataFlags({ withData, keepData, maxAge }: DataFlags): void {
  if (withData && keepData) throw new Exit(1, '--with-data and --keep-data exclude each other: give one of them')
  if (maxAge === undefined) return
  if (!withData) throw new Exit(1, '--max-age needs --with-data')
  if (!parseNonNegativeDuration(maxAge))
    throw new Exit(1, `invalid --max-age "${printable(maxAge, 80)}": give a duration such as 36h or 3d`)
}

/** Refuses a point that is older than `--max-age`. Without that, `--force` confirms only what the retention covers. @throws Exit */
export function checkPointAge({ Volumes, ExceedsRetention }: DataRollbackJson, { maxAge, force }: DataFlags): void {
  const ageSeconds = Math.max(...Volumes.map(({ Point }) => Point.AgeSeconds))
  const isTooOld =
    maxAge === undefined ? force && ExceedsRetention : ageSeconds > parseNonNegativeDuration(maxAge)! / 1e9
  if (!isTooOld) return
  const limit = maxAge === undefined ? "the volume's retention" : `--max-age ${printable(maxAge)}`
  throw new Exit(
    1,
    `nothing was changed: the restore point is older than ${limit}. To discard the writes since then, add --max-age ${Math.floor(ageSeconds / 3600) + 1}h`,
  )
}

/** Asks the managers what a rollback to a revision, or to the default one, would restore. */
export const fetchDataRollback = (api: Api, stack: string, revision: number | undefined): Promise<DataRollbackJson> =>
  api.get<DataRollbackJson>(`${stackPath(stack)}/restore-point`, { revision })

/** Prints what is restored, and what is not. */
export function printDataRollback(context: Context, { Volumes, Warnings }: DataRollbackJson): void {
  for (const volume of Volumes) context.cli.out(`${printable(discardText(volume))}\n`)
  for (const warning of [...Volumes.flatMap((volume) => volume.Warnings), ...Warnings]) context.warn(printable(warning))
}

/** Says where the replaced data is, and how to return to it. */
export function undoText(stack: string, { DataRestore, DataRevision }: DeploymentJson): string {
  const id = shortPointId(DataRestore!.ID)
  const commands = DataRevision
    ? [`shoal stack rollback --with-data ${stack} ${DataRevision}`]
    : DataRestore!.Volumes.map((name) => `shoal volume restore --point ${id} ${name}`)
  return printable(`The replaced data is in restore point ${id}. To return to it: ${commands.join('; ')}`)
}
