import { InvalidArgumentError } from 'commander'
import type { swarm } from '../../migrate/index.js'
import { type Cli, type Command, collect, Exit, pairs, printList, seconds, unsigned } from '../command.js'
import { humanSize } from '../format/units.js'
import { checkPackage } from '../node/ssh.js'
import { withInterruptMessage } from './interrupt.js'
import { type HostFlags, runAgent, withHosts } from './swarm-hosts.js'

interface Flags extends HostFlags {
  readonly skip?: string[]
  readonly renewAnonVolumes?: string[]
  readonly home?: string[]
  readonly managerPort?: number
  readonly dataPathPort?: number
  readonly waitTimeout?: number
  readonly format?: string
  readonly copyVolumes?: boolean
  readonly useOldVolumes?: boolean
}

const COLUMNS = { Kind: 'KIND', Name: 'NAME', Size: 'SIZE', Action: 'ACTION', Note: 'NOTE' }
const WAIT_TIMEOUT = ['--wait-timeout <seconds>', 'how long services may take to run (default: 300)', seconds] as const
const SWITCH_INTERRUPTED =
  'The switch has not finished, and services may be down. Repeat "shoal migrate swarm switch", or return to Docker with "shoal migrate swarm revert".'
const REVERT_INTERRUPTED = 'The revert has not finished, and services may be down. Repeat the command.'

export function registerMigrateSwarm(parent: Command, cli: Cli): void {
  const group = parent.command('swarm').description('Take over a Docker Swarm on the same hosts, or return to it')
  const command = (name: string, description: string): Command =>
    group
      .command(name)
      .description(description)
      .option('--ssh-host <node=host>', "where ssh reaches a node (default: the node's address; repeatable)", pair)
      .option('--ssh-option <option>', "option for ssh's -o (repeatable)", collect)
      .option('--ssh-user <user>', 'user on the other nodes: root, or one with sudo without a password')
  const importing = (name: string, description: string): Command =>
    command(name, description)
      .option('--home <volume=node>', 'whose copy of a volume to use, if several nodes have data (repeatable)', pair)
      .option(
        '--renew-anon-volumes <service>',
        'start this service with new anonymous volumes; Docker keeps the old ones (repeatable)',
        collect,
      )
      .option('--skip <service>', 'do not import this service (repeatable)', collect)
  const forming = (name: string, description: string): Command =>
    importing(name, description)
      .option('--data-path-port <port>', "UDP port of Shoal's overlay networks (default: 4792)", port)
      .option('--manager-port <port>', "TCP port of Shoal's managers (default: 2378)", port)

  forming('plan', 'Show what would be imported, and what prevents it')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .action((f: Flags) =>
      withHosts(cli, f, async (library, modules) => {
        const { items } = await library.planSwarm(modules, optionsOf(library, f))
        showPlan(cli, items, library.problemLines(items), f.format ?? '')
      }),
    )
  forming('prepare', "Form a Shoal cluster beside Docker's, with its networks, secrets, configs and images")
    .option('--package <file>', 'package of Shoal for hosts without it: .deb, or .tar.gz with install.sh')
    .action((f: Flags) => {
      if (f.package !== undefined) checkPackage(f.package)
      return withHosts(cli, f, (library, modules) => library.prepareSwarm(modules, optionsOf(library, f)))
    })
  importing('switch', 'Stop Docker, copy its volumes, and start its services in Shoal')
    .option(...WAIT_TIMEOUT)
    .action((f: Flags) =>
      withHosts(cli, f, (library, modules) =>
        withInterruptMessage(cli, SWITCH_INTERRUPTED, () => library.switchSwarm(modules, optionsOf(library, f))),
      ),
    )
  command('revert', "Remove Shoal's cluster, and start the services in Docker again")
    .option('--copy-volumes', "copy the present data of volumes to Docker; Docker's old data is kept beside it")
    .option('--use-old-volumes', "use Docker's volumes as they were at the switch; Shoal's are kept")
    .option(...WAIT_TIMEOUT)
    .action((f: Flags) => {
      if (f.copyVolumes && f.useOldVolumes)
        throw new Exit(1, 'conflicting options: either specify --copy-volumes or --use-old-volumes, not both')
      const volumes = f.copyVolumes ? 'copy' : f.useOldVolumes ? 'old' : null
      return withHosts(cli, f, (library, modules) =>
        withInterruptMessage(cli, REVERT_INTERRUPTED, () =>
          library.revertSwarm(modules, { volumes, waitTimeoutMs: optionsOf(library, f).waitTimeoutMs }),
        ),
      )
    })
  group
    .command('agent', { hidden: true })
    .description('Run the steps of a migration on this node. Should not be invoked manually.')
    .option('--protocol', 'only print the version of the protocol')
    .action((f: { protocol?: boolean }) => runAgent(cli, f.protocol === true))
}

function pair(text: string, all: string[] = []): string[] {
  if (!/^[^=]+=.+$/.test(text)) throw new InvalidArgumentError('expected two names with "=" between them')
  return [...all, text]
}

function port(text: string): number {
  const number = unsigned(text)
  if (number < 1024 || number > 49151) throw new InvalidArgumentError('expected a port from 1024 to 49151')
  return number
}

const optionsOf = (library: typeof swarm, f: Flags): swarm.MigrationOptions => ({
  skip: f.skip ?? [],
  renewAnonVolumes: f.renewAnonVolumes ?? [],
  homes: pairs(f.home),
  ports: { manager: f.managerPort, dataPath: f.dataPathPort },
  hasPackage: f.package !== undefined,
  waitTimeoutMs: f.waitTimeout === undefined ? library.SERVICE_TIMEOUT_MS : f.waitTimeout * 1000,
})

function showPlan(cli: Cli, items: readonly swarm.Item[], problems: readonly string[], format: string): void {
  const rows = items.map((item) => ({
    Kind: item.kind,
    Name: item.name,
    Size: item.bytes > 0 ? humanSize(item.bytes) : '',
    Action: item.problems.length > 0 ? 'blocked' : item.action,
    Note: item.notes.join('; '),
    Problem: item.problems.join('; '),
  }))
  printList(
    cli,
    rows,
    { columns: { ...COLUMNS, Problem: 'PROBLEM' }, shown: Object.keys(COLUMNS), id: 'Name' },
    { format },
  )
  const bytes = items.reduce((sum, item) => sum + (item.kind === 'node' ? item.bytes : 0), 0)
  if (format === '') cli.out(`\n${humanSize(bytes)} of volumes and images to copy. Nothing was changed.\n`)
  if (problems.length > 0) throw new Exit(1, ['These problems prevent the switch:', ...problems].join('\n'))
}
