import type { Cli } from '../command.js'
import { confirmChange, volumePath } from './cluster.js'

/** `shoal volume unfence`, on the volume's home. */
export async function unfenceVolume(cli: Cli, name: string, flags: { force?: boolean }): Promise<void> {
  await confirmChange(
    cli,
    flags.force,
    `WARNING! If the standby of volume ${name} is running and has taken over, two copies will answer clients, and the writes to this one will be lost. Make sure that its host is off.`,
  )
  await (await cli.api()).post(`${volumePath(name)}/unfence`)
  cli.out(`${name}\n`)
}
