import { type Cli, type Command, forEach } from '../command.js'
import { showProgress } from '../progress.js'
import { registerCopy } from './copy.js'
import { registerDump } from './dump.js'
import { type JobJson, registerLists } from './lists.js'
import { registerPins } from './pin.js'
import { registerRemove } from './remove.js'
import { registerRepair } from './repair.js'
import { stackVolumes } from './stack-volumes.js'
import { registerTargets } from './targets.js'
import { registerVerify } from './verify.js'

export function registerBackups(parent: Command, cli: Cli): void {
  registerTargets(parent.command('target').description('Manage backup targets'), cli)
  registerLists(parent, cli)
  registerCopy(parent, cli)
  registerDump(parent, cli)
  registerPins(parent, cli)
  registerRemove(parent, cli)
  registerVerify(parent, cli)
  registerRepair(parent, cli)
  parent
    .command('run')
    .description("Back up volumes and the swarm's state now")
    .argument('[volume...]', 'by default all volumes that have backup labels or a home')
    .option('--all-images', 'also back up the images that a registry has')
    .option('-d, --detach', 'do not wait for the backups')
    .option('--force', 'pause or stop tasks even if their service falls below its shoal.min-available')
    .option('--node <node>', 'node whose volume to back up, if several have one of this name')
    .option('--remove-locks', "first remove restic's locks, even those that are not stale yet")
    .option('--resume', 'back up a volume whose restore has failed, once you have repaired its data')
    .option('--stack <name>', "back up this stack's volumes, if it has any")
    .option('--target <name>', "backup target (default: that in the volume's labels, or the first)")
    .action(
      async (
        named: string[],
        {
          stack,
          ...f
        }: {
          stack?: string
          allImages?: boolean
          detach?: boolean
          force?: boolean
          node?: string
          removeLocks?: boolean
          resume?: boolean
          target?: string
        },
      ) => {
        const api = await cli.api()
        const volume = stack === undefined ? named : [...named, ...(await stackVolumes(api, stack))]
        if (stack !== undefined && volume.length === 0) return cli.err(`Stack ${stack} has no volumes to back up\n`)
        const wholeStack = (stack !== undefined && named.length === 0 && !f.node && !f.resume) || undefined
        const stream = await api.stream('POST', '/shoal/backups/run', { query: { ...f, volume, wholeStack } })
        await showProgress(cli, stream, { quiet: false })
      },
    )
  parent
    .command('cancel')
    .description(
      'Cancel the backup, restore or verification of volumes that is in progress, or a restore that has failed',
    )
    .argument('<volume...>')
    .action(async (volumes: string[]) => {
      const api = await cli.api()
      await forEach(cli, volumes, async (volume) => {
        await api.post('/shoal/backups/cancel', { query: { volume } })
        const [job] = await api.get<JobJson[]>('/shoal/backups/runs', { volume })
        const { Kind, Error: error = 'cancelled' } = job?.Runs.at(-1) ?? {}
        if (Kind === 'restore' && error.startsWith('cancelled '))
          cli.err(`WARNING: the restore of ${volume} was ${error}\n`)
      })
    })
}
