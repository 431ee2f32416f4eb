import type { Cli, Command } from '../command.js'
import { showProgress } from '../progress.js'

interface RepairFlags {
  readonly backup: boolean
  readonly removeDamaged?: boolean
  readonly state?: boolean
  readonly target?: string
}

/** `shoal backup repair`. */
export function registerRepair(parent: Command, cli: Cli): void {
  parent
    .command('repair')
    .description('Check all data of backups, repair damage, and store missing data again')
    .argument('[volume...]', "by default all volumes that have a backup, the swarm's state and the images")
    .option('--no-backup', 'do not back up volumes to store their missing data again')
    .option('--remove-damaged', 'remove the backups that cannot be repaired, unless they are pinned')
    .option('--state', "repair the backups of the swarm's state and of the images")
    .option('--target <name>', "backup target (default: one with known damage, or that of the volume's last backup)")
    .action(async (volume: string[], { backup, ...f }: RepairFlags) => {
      const query = { ...f, volume, noBackup: !backup }
      await showProgress(cli, await (await cli.api()).stream('POST', '/shoal/backups/repair', { query }), {
        quiet: false,
      })
    })
}
