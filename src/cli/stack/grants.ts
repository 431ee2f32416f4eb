import { isUnknownRoute } from '../../common/engine-client.js'
import type { Api } from '../api.js'
import { type Cli, type Command, collect, Exit, type ListFlags, printList } from '../command.js'
import { stackNotFound, stackPath } from './history.js'

interface Grant {
  readonly Kind: string
  readonly Value: string
}

type GrantFlags = Readonly<Record<string, readonly string[] | undefined>>

/** Each kind of grant is a flag. */
const KINDS = [
  { kind: 'port', value: 'port', text: 'published port or range (8080, 53/udp, 8000-8010), or "auto"' },
  { kind: 'domain', value: 'name', text: 'domain of the gateway; *.example.com covers all names below it' },
  { kind: 'network', value: 'name', text: 'network outside the stack' },
  { kind: 'bind', value: 'path', text: 'host path for bind mounts; PATH:ro for read-only mounts' },
  { kind: 'backup-target', value: 'name', text: 'target for backups of the stack\'s volumes, or "default"' },
  { kind: 'volume', value: 'name', text: 'volume outside the stack' },
  { kind: 'secret', value: 'name', text: 'secret outside the stack' },
  { kind: 'config', value: 'name', text: 'config outside the stack' },
] as const

/** `stack allow`, `stack revoke` and `stack grants`. `named` checks a stack's name. */
export function registerGrants(parent: Command, cli: Cli, named: (stack: string) => string): void {
  const changes = [
    { verb: 'allow', field: 'Add', text: 'Allow the deployers of a stack to use ports, domains and other resources' },
    { verb: 'revoke', field: 'Remove', text: 'Revoke grants of a stack; its services keep running' },
  ]
  for (const { verb, field, text } of changes) {
    const command = parent.command(verb).description(text).argument('<stack>')
    for (const { kind, value, text } of KINDS) command.option(`--${kind} <${value}>`, text, collect)
    command.action(async (stack: string, f: GrantFlags) => {
      const body = { [field]: grantsOf(f) }
      await withGrants(await cli.api(), named(stack), (api, path) => api.post(path, { body }))
      cli.out(`${stack}\n`)
    })
  }
  parent
    .command('grants')
    .description('List what the deployers of a stack are allowed to use')
    .argument('<stack>')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .action(async (stack: string, f: ListFlags) => {
      const grants = await withGrants(await cli.api(), named(stack), (api, path) => api.get<Grant[]>(path))
      const columns = { Kind: 'KIND', Value: 'VALUE' }
      const rows = grants.map(({ Kind, Value }) => ({ Kind, Value }))
      printList(cli, rows, { columns, shown: Object.keys(columns), id: 'Value' }, f)
    })
}

function grantsOf(flags: GrantFlags): Grant[] {
  const grants = KINDS.flatMap(({ kind }) => {
    const values = flags[kind === 'backup-target' ? 'backupTarget' : kind] ?? []
    return values.map((Value) => ({ Kind: kind, Value }))
  })
  if (grants.length === 0) throw new Exit(1, `give at least one of ${KINDS.map(({ kind }) => `--${kind}`).join(', ')}`)
  return grants
}

const withGrants = <T>(api: Api, stack: string, call: (api: Api, path: string) => Promise<T>): Promise<T> =>
  call(api, `${stackPath(stack)}/grants`).catch((e: unknown) => {
    throw isUnknownRoute(e) ? stackNotFound(stack, e) : e
  })
