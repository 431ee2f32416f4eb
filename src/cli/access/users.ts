import { InvalidArgumentError } from 'commander'
import { ambiguousUnitRemedy, parseDuration } from '../../common/duration.js'
import { type Cli, type Command, collect, Exit, forEach, type ListFlags, printList } from '../command.js'
import { type IssuedJson, writeContextFile } from './context-file.js'

const COLUMNS = {
  Name: 'NAME',
  Role: 'ROLE',
  Stacks: 'STACKS',
  Status: 'STATUS',
  Expires: 'EXPIRES',
  SSHName: 'SSH NAME',
}

interface UserJson {
  readonly Name: string
  readonly Role: string
  readonly Stacks: readonly string[]
  readonly Status: string
  readonly Expires: string | null
  readonly SSHName?: string
}

interface UserFlags {
  readonly role?: string
  readonly stack?: string[]
  /** In seconds; 0 for never. */
  readonly expires?: number
  readonly output?: string
  readonly enable?: boolean
  readonly disable?: boolean
  readonly revokeSsh?: boolean
}

const pathOf = (name: string): string => `/shoal/users/${encodeURIComponent(name)}`

/** `user` manages the people and CI jobs that may use a cluster. */
export function registerUser(parent: Command, cli: Cli): void {
  const save = async (path: string, name: string, fields: object, f: UserFlags): Promise<void> => {
    const api = await cli.api()
    const stacks = f.stack?.flatMap((list) => list.split(','))
    const body = { ...fields, Role: f.role, Stacks: stacks, ExpiresInSeconds: f.expires }
    const send = async (PublicKey?: string): Promise<IssuedJson> => {
      const user = await api.post<IssuedJson & UserJson>(path, { body: { ...body, PublicKey } })
      if (('Name' in fields || f.revokeSsh) && (user.SSHName ?? name) !== name)
        cli.err(
          `Earlier SSH keys of ${name} are revoked. New ones need the command: shoal system dial-stdio --as ${user.SSHName}\n`,
        )
      return user
    }
    await (f.output === undefined ? send() : writeContextFile(f.output, send))
    if (f.output !== '-') cli.out(`${name}\n`)
  }
  parent
    .command('create')
    .description('Create a user, and the context file to connect with')
    .argument('<name>')
    .option(
      '--expires <duration>',
      'time until the user expires, such as 12h or 90d, or "never" (default 1y)',
      lifetime,
    )
    .option('-o, --output <file>', 'write a context file with a new key, or "-" for stdout')
    .option('--role <role>', '"viewer", "deployer" or "admin"')
    .option('--stack <name>', 'stack that the role applies to, a pattern such as "pr-*", or "*" for all', collect)
    .action(async (name: string, f: UserFlags) => {
      await save('/shoal/users', name, { Name: name }, f)
      if (f.output === undefined)
        cli.err(`${name} can connect only by SSH. For a context file: shoal user update ${name} --output FILE\n`)
    })
  parent
    .command('ls')
    .alias('list')
    .description('List users')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display names')
    .action(async (f: ListFlags) => {
      const users = await (await cli.api()).get<UserJson[]>('/shoal/users')
      const rows = users.map(({ Name, Role, Stacks, Status, Expires, SSHName = Name }) => ({
        SSHName,
        Name,
        Role,
        Stacks: Role === 'admin' ? '*' : Stacks.join(','),
        Status,
        Expires: Expires?.replace(/\.\d+/, '') ?? 'never',
      }))
      const shown = Object.keys(COLUMNS).filter((key) => key !== 'SSHName' || rows.some((u) => u.SSHName !== u.Name))
      printList(cli, rows, { columns: COLUMNS, shown, id: 'Name' }, f)
    })
  parent
    .command('update')
    .description("Change a user's role, stacks, expiry or key")
    .argument('<name>')
    .option('--disable', 'refuse the user until --enable')
    .option('--enable', 'accept a disabled user again')
    .option('--expires <duration>', 'time from now until the user expires, such as 12h or 90d, or "never"', lifetime)
    .option('-o, --output <file>', 'revoke the key, and write a context file with a new one, or "-" for stdout')
    .option('--revoke-ssh', "revoke the user's SSH keys, by a new name for dial-stdio --as")
    .option('--role <role>', '"viewer", "deployer" or "admin"')
    .option('--stack <name>', 'replace the stacks that the role applies to: names, patterns, or "*" for all', collect)
    .action(async (name: string, f: UserFlags) => {
      if (f.enable && f.disable) throw new Exit(1, '--enable cannot be combined with --disable')
      const Disabled = f.enable ? false : f.disable || undefined
      if ([Disabled, f.role, f.stack, f.expires, f.output, f.revokeSsh].every((value) => value === undefined))
        throw new Exit(
          1,
          'nothing to change: give --role, --stack, --expires, --output, --revoke-ssh, --enable or --disable',
        )
      await save(`${pathOf(name)}/update`, name, { Disabled, RevokeSSH: f.revokeSsh }, f)
      if (f.output !== undefined && !f.revokeSsh)
        cli.err(`SSH keys of ${name}, if any, stay valid: --revoke-ssh revokes them\n`)
    })
  parent
    .command('rm')
    .alias('remove')
    .description('Remove one or more users, revoke their certificates and SSH keys, and close their connections')
    .argument('<name...>')
    .action(async (names: string[]) => {
      const api = await cli.api()
      await forEach(cli, names, (name) => api.delete(pathOf(name)))
    })
}

function lifetime(text: string): number {
  if (text.toLowerCase() === 'never') return 0
  if (ambiguousUnitRemedy(text)) throw new InvalidArgumentError(ambiguousUnitRemedy(text))
  const nanos = parseDuration(text.toLowerCase())
  if (nanos === null || nanos <= 0) throw new InvalidArgumentError('give a duration such as 12h, 90d or 1y, or "never"')
  return Math.ceil(nanos / 1e9)
}
