import type { EngineClient } from '../../common/api/engine-client.js'
import type { commands as Commands } from '../../lab/index.js'
import { type Cli, type Command, collect, confirm, Exit, pairs, unsigned } from '../command.js'
import type { HostFlags } from '../host.js'
import { currentLab, resolveLab } from './choice.js'
import { labContexts } from './context.js'
import { registerExercise } from './exercise.js'
import { rerunOutsideExec } from './outside-exec.js'

/** The lab is a file of its own beside the command's, and is only loaded when one of its commands runs. */
const lab = () => import('../../lab/index.js')
const commands = async (): Promise<typeof Commands> => (await lab()).commands

interface Named {
  readonly name: string
}

/** What the groups of subcommands share. */
interface Scope {
  readonly cli: Cli
  /** The flags that choose the engine. */
  hostFlags(): HostFlags
  /** Adds a subcommand with --name. Its default is `name`, or else the lab that `resolveLab` chooses. */
  named(verb: string, description: string, name?: string): Command
  print(line: string): void
  terminal(force?: boolean): Commands.Terminal
}

const NAME = ['--name <name>', "name of the lab (default: the current context's, or the only one)"] as const
const IPV6_ONLY = ['--ipv6-only', 'give the hosts IPv6 addresses instead of IPv4 ones'] as const
const SUBNET = ['--subnet <a.b.c>', "first three bytes of the hosts' network"] as const
const CPUS = ['--cpus <n>', 'CPU limit of a host'] as const
const MEMORY = ['--memory <size>', 'memory limit of a host'] as const
const MOUNTING_VERBS = ['add', 'restore', 'save', 'start']
const CLEAR_SCREEN = '\u001b[H\u001b[2J'

export function registerLab(parent: Command, cli: Cli): void {
  const print = (line: string): void => cli.out(`${line}\n`)
  const hostFlags = (): HostFlags => parent.parent?.opts() ?? {}
  const scope: Scope = {
    cli,
    hostFlags,
    print,
    named(verb, description, name) {
      const command = parent.command(verb).description(description) as Command
      if (name !== undefined) return command.option(NAME[0], 'name of the lab', name)
      return command.option(...NAME).hook('preAction', async () => {
        command.setOptionValue('name', await resolveLab(command.opts<Partial<Named>>().name, hostFlags()))
      })
    },
    terminal: (force) => ({
      print,
      warn: (text) => cli.err(`WARNING: ${text}\n`),
      confirm: (warning) =>
        confirm(cli, force, warning).catch(() => {
          throw new Exit(1, '\nthe lab is unchanged; to skip the question, use --force')
        }),
      sourceEngine: () => sourceEngine(cli),
    }),
  }
  parent.hook('preAction', async (_, command) => {
    if (MOUNTING_VERBS.includes(command.name())) rerunOutsideExec((await lab()).SHOAL)
  })
  registerLifecycle(parent, scope)
  registerHosts(scope)
  registerFaults(scope)
  registerInspection(parent, scope)
  registerExercise(scope.named, scope.terminal)
}

/** The engine of the current context, or the default one if that context is a lab's. */
async function sourceEngine(cli: Cli): Promise<EngineClient> {
  const api = await cli.api()
  const isLabContext = /^unix:\/\/\/var\/lib\/shoal-lab\/[^/]+\/shoal\.sock$/.test(api.host)
  if (!isLabContext) return api
  const [{ Api }, { defaultTarget }] = await Promise.all([import('../api.js'), import('../host.js')])
  return new Api(defaultTarget({}))
}

async function serveDashboard(socket: string): Promise<string> {
  const [{ Api }, dashboard] = await Promise.all([import('../api.js'), import('../dashboard/index.js')])
  const api = new Api({ host: `unix://${socket}`, tls: null })
  return (await dashboard.serveDashboard(api, { port: 0, isReadOnly: false })).url
}

function registerLifecycle(parent: Command, { hostFlags, named, print, terminal }: Scope): void {
  named('demo', 'Run a web service on five hosts through the failure of a manager and a worker', 'start')
    .option('--once', 'exit after the last step, with status 1 if one failed')
    .option(...SUBNET, '10.88.0')
    .option(...IPV6_ONLY)
    .action(async (o: Named & { subnet: string; ipv6Only?: boolean; once?: boolean }) => {
      const options = { ...o, once: o.once ?? false, serveDashboard, contexts: labContexts }
      if (!(await (await lab()).demo(options, print))) throw new Exit(1)
    })

  parent
    .command('up')
    .description('Create the hosts and their network, or update a lab from its file')
    .option('--name <name>', 'name of the lab (default: that in the file, or "lab")')
    .option('-f, --file <file>', 'lab file with hosts, links, images and stacks; implies --swarm')
    .option('--force', 'do not prompt before removing hosts that the file no longer has')
    .option('--swarm', 'form a swarm of the hosts, and create a context with the name of the lab')
    .option('-p, --publish <port>', 'forward [ADDRESS:]PORT:LAB-PORT[@HOST] from this machine into the lab', collect)
    .option('--internet', "give the hosts access to this machine's networks")
    .option('--disk <size>', 'give each host a disk of this size, which loses unflushed writes at "lab kill"')
    .option('--managers <n>', 'number of managers m1, m2, ... (default 3)', unsigned)
    .option('--workers <n>', 'number of workers w1, w2, ... (default 2)', unsigned)
    .option(
      '--simulated <n>',
      'number of simulated workers sim1, sim2, ..., which run no containers; implies --swarm',
      unsigned,
    )
    .option(...CPUS)
    .option(...MEMORY)
    .option(SUBNET[0], `${SUBNET[1]} (default "10.88.0")`)
    .option(...IPV6_ONLY)
    .option('--engine <file>', "daemon to run; must accept dockerd's flags (default: the shoald next to this command)")
    .action(async (o: Commands.UpFlags & { force?: boolean }) =>
      (await commands()).up(o, terminal(o.force), labContexts),
    )

  parent
    .command('down')
    .description('Stop and remove the lab, with its snapshots')
    .option(NAME[0], 'name of the lab (default "lab")')
    .action(async (o: Partial<Named>) => {
      const { commands, labSocket } = await lab()
      const name = await resolveLab(o.name, hostFlags(), { removes: true })
      await commands.down(name, print)
      labContexts.remove(name, labSocket(name))
    })

  named('stop', 'Power off all hosts, and keep their files').action(async (o: Named) =>
    (await commands()).stop(o.name, print),
  )

  named('start', 'Power on a host, or the whole lab')
    .argument('[host]')
    .action(async (host: string | undefined, o: Named) =>
      host === undefined
        ? (await commands()).startAll(o.name, terminal())
        : (await commands()).start(o.name, host, print),
    )

  named('load', "Copy images from this machine's engine, or from archives, into the lab")
    .argument('<image-or-file...>')
    .option('--on <host>', 'the only host that gets the images (default: all, also those added later)')
    .action(async (images: string[], o: Named & { on?: string }) =>
      (await commands()).load(o.name, images, o.on, terminal()),
    )

  named('save', "Save a snapshot of the hosts' disks and the faults; the hosts are rebooted")
    .argument('<snapshot>')
    .option('-f, --force', 'replace a snapshot of that name')
    .option('--delete', 'delete the snapshot instead')
    .action(async (snapshot: string, o: Named & { force?: boolean; delete?: boolean }) =>
      o.delete
        ? (await commands()).removeSnapshot(o.name, snapshot, print)
        : (await commands()).save(o.name, snapshot, o.force ?? false, terminal()),
    )

  named('restore', 'Return the lab to a snapshot, discarding all changes since')
    .argument('<snapshot>')
    .action(async (snapshot: string, o: Named) => (await commands()).restore(o.name, snapshot, terminal()))

  parent
    .command('clean-up', { hidden: true })
    .description('Remove a lab whose creation was interrupted')
    .option('--name <name>', 'name of the lab', 'lab')
    .action(async (o: Named) => {
      const { commands, labSocket } = await lab()
      if (await commands.cleanUp(o.name)) labContexts.remove(o.name, labSocket(o.name))
    })

  parent
    .command('registry', { hidden: true })
    .description('Serve images below a directory')
    .argument('<dir>')
    .argument('<address>')
    .action(async (dir: string, address: string) => (await commands()).registry(dir, address))
}

function registerHosts({ named, print, terminal }: Scope): void {
  named('add', 'Add a host, and join it to the swarm that the lab has formed')
    .argument('<host>')
    .option('--role <role>', 'manager, worker or none (default: manager for m1, m2, ..., none for client, else worker)')
    .option('--site <site>', 'site of the host')
    .option('--label <key=value>', 'node label', collect)
    .option(...CPUS)
    .option(...MEMORY)
    .option('--engine <file>', "daemon to run (default: the lab's)")
    .action(async (host: string, o: Named & Commands.AddFlags & { label?: string[] }) =>
      (await commands()).add(o.name, host, { ...o, labels: o.label && pairs(o.label) }, terminal()),
    )

  named('rm', 'Remove hosts from the swarm, and delete them with their files')
    .argument('<host...>')
    .option('-f, --force', 'delete a host even if the swarm cannot remove its node')
    .action(async (hosts: string[], o: Named & { force?: boolean }) =>
      (await commands()).rm(o.name, hosts, o.force ?? false, terminal()),
    )

  named('kill', 'Power off a host: disconnect it and kill all its processes')
    .argument('<host>')
    .option('--daemon', 'kill only the daemon; containers keep running')
    .action(async (host: string, o: Named & { daemon?: boolean }) =>
      (await commands())[o.daemon ? 'killDaemon' : 'kill'](o.name, host, print),
    )

  named('restart', 'Restart the daemon of a host, as an upgrade does')
    .argument('<host>')
    .option('--engine <file>', 'daemon to run from now on')
    .action(async (host: string, o: Named & { engine?: string }) =>
      (await commands()).restart(o.name, host, o.engine, terminal()),
    )

  named('freeze', 'Suspend all processes of a host')
    .argument('<host>')
    .action(async (host: string, o: Named) => (await commands()).freeze(o.name, host, print))

  named('thaw', 'Resume a frozen host')
    .argument('<host>')
    .action(async (host: string, o: Named) => (await commands()).thaw(o.name, host, print))
}

function registerFaults({ named, print }: Scope): void {
  named('partition', 'Drop all packets between groups of hosts or sites, such as m1,w1 m2,m3')
    .argument('<group>')
    .argument('<other...>')
    .option('--one-way', 'drop only packets from the first group to the second')
    .action(async (first: string, others: string[], o: Named & { oneWay?: boolean }) =>
      (await commands()).partitionGroups(o.name, [first, ...others], o.oneWay ?? false, print),
    )

  named('link', 'Impair the link between two hosts, sites or groups; 0 turns a property off')
    .argument('<group>')
    .argument('<other>')
    .option('--delay <duration>', 'delay in each direction, such as 80ms')
    .option('--jitter <duration>', 'random variation of the delay')
    .option('--loss <percent>', 'packets lost in each direction, such as 2%')
    .option('--rate <rate>', 'bandwidth from one host to another, such as 10mbit')
    .option('--mtu <bytes>', 'silently drop larger packets')
    .option('--one-way', 'impair only packets from the first group to the second')
    .action(async (a: string, b: string, o: Named & Parameters<typeof Commands.link>[2]) =>
      (await commands()).link(o.name, [a, b], o, print),
    )

  named('change-address', 'Give the NAT of a site another outside address, which ends its connections')
    .argument('<site>')
    .action(async (site: string, o: Named) => (await commands()).changeAddress(o.name, site, print))

  named('heal', 'Remove all faults, the one with an ID, or those of a group or between two')
    .argument('[id-or-group]')
    .argument('[other]')
    .action(async (a: string | undefined, b: string | undefined, o: Named) =>
      a === undefined ? (await commands()).heal(o.name, print) : (await commands()).healSome(o.name, a, b, print),
    )
}

function registerInspection(parent: Command, { cli, hostFlags, named, print }: Scope): void {
  parent
    .command('ls')
    .description("List a lab's hosts, faults, published ports and snapshots, or with --all the labs")
    .option(...NAME)
    .option('-a, --all', 'list the labs of this machine')
    .action(async (o: Partial<Named> & { all?: boolean }) => {
      if (!o.all) return (await commands()).ls(await resolveLab(o.name, hostFlags()), print)
      if (o.name !== undefined) throw new Exit(1, `--all lists every lab: leave out --all or --name ${o.name}`)
      return (await commands()).lsAll(await currentLab(hostFlags()), print)
    })

  named('watch', "Show each manager's Raft role, term and commit index as they change")
    .option('--no-stream', 'print them once')
    .action(async (o: Named & { stream: boolean }) => {
      const redraws = o.stream && process.stdout.isTTY
      const appends = o.stream && !redraws
      await (await commands()).watch(o.name, { follow: o.stream, showsTime: appends }, (lines) =>
        cli.out(`${redraws ? CLEAR_SCREEN : ''}${lines.join('\n')}\n${appends ? '\n' : ''}`),
      )
    })

  named('config', 'Print the lab as a lab file').action(async (o: Named) =>
    cli.out(await (await commands()).config(o.name)),
  )

  named('logs', "Print the log of a host's daemon")
    .argument('<host>')
    .option('-f, --follow', 'follow the log')
    .option('-n, --tail <lines>', 'number of lines to show from the end', 'all')
    .action(async (host: string, o: Named & { follow?: boolean; tail: string }) => {
      throw new Exit(await (await commands()).logs(o.name, host, o))
    })

  named('exec', 'Run a command or a shell on a host, with DOCKER_HOST and SHOAL_HOST set to its daemon')
    .argument('<host>')
    .argument('[command...]')
    .stopAtFirstArgument('HOST [COMMAND] [ARG...]')
    .action(async (host: string, command: string[], o: Named) => {
      if (/^--name(=|$)/.test(command[0] ?? ''))
        throw new Exit(1, `--name goes before the host: lab exec --name NAME ${host}`)
      throw new Exit(await (await commands()).exec(o.name, host, command, (text) => cli.err(`WARNING: ${text}\n`)))
    })
}
