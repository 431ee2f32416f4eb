// What `stack rollback --with-data` says before and after the rollback.
import type { DeploymentJson } from '../../common/api/deployment.js'
import { printable } from '../../common/printable.js'
import { type DataRollbackJson, shortPointId } from '../../common/rules/restore-points.js'
import type { Api } from '../api.js'
import type { Context } from '../compose/context.js'
import { discardText } from '../volume/points.js'
import { stackPath } from './history.js'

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
