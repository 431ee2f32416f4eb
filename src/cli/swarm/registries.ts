import { type Cli, type Command, Exit, printList } from '../command.js'
import { credentials, HUB } from '../registry-auth.js'
import { readPassword, withTrimmedPassword } from '../stdin.js'

interface LoginJson {
  readonly Registry: string
  readonly Username: string
  readonly Helper: string
}

interface Flags {
  readonly username?: string
  readonly passwordStdin?: boolean
  readonly helper?: string
}

const COLUMNS = { Registry: 'REGISTRY', Username: 'USERNAME', Helper: 'HELPER' }

/** Commands for the cluster's logins to registries. Tasks without a login of their own use them. */
export function registerRegistries(parent: Command, cli: Cli): void {
  parent
    .command('login')
    .description('Store registry credentials in the swarm, for image pulls on all nodes')
    .argument('[server]')
    .option('-u, --username <username>', 'username')
    .option('--password-stdin', 'take the password from stdin')
    .option('--helper <name>', 'run docker-credential-NAME on the managers for each request, for tokens that expire')
    .action(async (server: string | undefined, f: Flags) => {
      if (f.helper && (f.username || f.passwordStdin))
        throw new Exit(1, '--helper cannot be combined with --username or --password-stdin')
      if (Boolean(f.username) !== Boolean(f.passwordStdin))
        throw new Exit(1, 'specify both --username and --password-stdin, or neither to use your own credentials')
      const own = f.helper || f.username ? null : credentials(server ?? HUB)
      if (!f.helper && !f.username && !own)
        throw new Exit(
          1,
          `you are not logged in to ${server ?? 'Docker Hub'}: use --username with --password-stdin, or log in first`,
        )
      const api = await cli.api()
      const login = (fields: object) =>
        api.post('/shoal/registries', {
          body: { ...fields, serveraddress: server ?? '', ...(f.helper && { helper: f.helper }) },
        })
      const username = f.username?.trim()
      if (username) await withTrimmedPassword(await readPassword(), (password) => login({ username, password }))
      else await login({ ...own })
      cli.out('Login Succeeded\n')
    })
  parent
    .command('logout')
    .description("Remove the swarm's credentials for a registry")
    .argument('[server]')
    .action(async (server: string | undefined) => {
      await (await cli.api()).delete('/shoal/registries', { registry: server ?? 'docker.io' })
      cli.out(`Removing login credentials for ${server ?? 'docker.io'}\n`)
    })
  parent
    .command('logins')
    .description('List the registries that the swarm has credentials for')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .action(async (f: { format: string }) => {
      const logins = await (await cli.api()).get<LoginJson[]>('/shoal/registries')
      const rows = logins.map((l) => ({ ...l }))
      printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'Registry' }, f)
    })
}
