import { type Cli, type Command, Exit, forEach, type ListFlags, printList } from '../command.js'
import { readSecretFile } from './input.js'
import { checkKeyFile, requireLastingKeyDirectory, saveKey } from './key-file.js'
import { waitForTarget } from './waiting.js'

interface TargetJson {
  readonly Name: string
  readonly Location: string
  readonly Credentials: string
  readonly ReadOnly: boolean
  readonly AllImages?: boolean
  readonly Default: boolean
}

const PATH = '/shoal/backups/targets'
const COLUMNS = {
  Name: 'NAME',
  Location: 'LOCATION',
  Credentials: 'CREDENTIALS',
  Access: 'ACCESS',
  Default: 'DEFAULT',
  Images: 'IMAGES',
}
const ALL_IMAGES_HELP = 'also back up the images that a registry has'

export const FORMAT_HELP = "format output: 'table', 'table TEMPLATE', 'json' or a Go template"

/** `shoal backup target`. */
export function registerTargets(parent: Command, cli: Cli): void {
  parent
    .command('add')
    .description('Add a directory or an S3 bucket as a backup target, and save its key')
    .argument('<name>')
    .argument('<location>', 'a directory that all nodes mount, or s3:https://HOST/BUCKET[/PATH]')
    .option('--all-images', ALL_IMAGES_HELP)
    .option('--allow-local', "accept a directory on the host's own disk, which is lost with the host")
    .option('--credentials <secret>', 'secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY')
    .option('--key-file <file>', 'key of a target that has backups already ("-" for standard input)')
    .option('-o, --output <file>', 'save the key in this new file (default: ~/.docker/shoal/backup-keys/NAME.key)')
    .option('--read-only', 'only restore from the target')
    .action(
      async (
        name: string,
        location: string,
        f: {
          allImages?: boolean
          allowLocal?: boolean
          credentials?: string
          keyFile?: string
          output?: string
          readOnly?: boolean
        },
      ) => {
        if (f.output !== undefined && f.keyFile !== undefined)
          throw new Exit(1, '--output cannot be combined with --key-file: the target keeps that key')
        if (f.output !== undefined) checkKeyFile(f.output)
        else if (f.keyFile === undefined) requireLastingKeyDirectory()
        const given = f.keyFile === undefined ? undefined : await readSecretFile(f.keyFile, '--key-file')
        const request = (await cli.api()).post<{ Key?: string; Warnings?: string[] }>(PATH, {
          body: {
            Name: name,
            Location: location,
            Credentials: f.credentials,
            Key: given,
            ReadOnly: f.readOnly,
            AllImages: f.allImages,
            AllowLocal: f.allowLocal,
          },
        })
        const { Key, Warnings = [] } = await waitForTarget(cli, request)
        for (const warning of Warnings) cli.err(`WARNING: ${warning}\n`)
        if (!Key) return cli.out(`${name}\n`)
        saveKey(cli, { target: name, key: Key, output: f.output, isTerminal: Boolean(process.stdout.isTTY) })
      },
    )
  parent
    .command('update')
    .description('Change which images are backed up to a target')
    .argument('<name>')
    .option('--all-images', ALL_IMAGES_HELP)
    .option('--no-all-images', 'only back up the images that no registry has')
    .action(async (name: string, { allImages }: { allImages?: boolean }) => {
      if (allImages === undefined) throw new Exit(1, 'nothing to update: use --all-images or --no-all-images')
      await (await cli.api()).post(`${PATH}/${encodeURIComponent(name)}/update`, { body: { AllImages: allImages } })
      cli.out(`${name}\n`)
    })
  parent
    .command('ls')
    .alias('list')
    .description('List backup targets')
    .option('--format <format>', FORMAT_HELP, '')
    .option('-q, --quiet', 'only display names')
    .action(async (f: ListFlags) => {
      const rows = (await (await cli.api()).get<TargetJson[]>(PATH)).map(
        ({ ReadOnly, AllImages, Default, ...target }) => ({
          ...target,
          Access: ReadOnly ? 'read-only' : 'read-write',
          Images: AllImages ? 'all' : 'local',
          Default: Default ? '*' : '',
        }),
      )
      printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'Name' }, f)
    })
  parent
    .command('rm')
    .alias('remove')
    .description('Remove backup targets from the swarm; their backups are not deleted')
    .argument('<name...>')
    .action(async (names: string[]) => {
      const api = await cli.api()
      await forEach(cli, names, (name) => api.delete(`${PATH}/${encodeURIComponent(name)}`))
    })
}
