import { type Cli, type Command, Exit, unsigned } from '../command.js'

/** The lab is a file of its own beside the command's, and is only loaded when one of its commands runs. */
const lab = () => import('../../lab/index.js')

interface Named {
  readonly name: string
}

export function registerLab(parent: Command, cli: Cli): void {
  const print = (line: string): void => cli.out(`${line}\n`)
  const named = (verb: string, description: string, name = 'lab'): Command =>
    parent.command(verb).description(description).option('--name <name>', 'name of the lab', name) as Command
  const subnet = ['--subnet <a.b.c>', "first three bytes of the hosts' network", '10.88.0'] as const

  named('demo', 'Run a web service on five hosts through the failure of a manager and a worker', 'start')
    .option('--once', 'exit after the last step, with status 1 if one failed')
    .option(...subnet)
    .action(async (o: Named & { subnet: string; once?: boolean }) => {
      if (!(await (await lab()).demo({ ...o, once: o.once ?? false }, print))) throw new Exit(1)
    })

  named('up', 'Create the hosts and their network, and start their daemons')
    .option('--managers <n>', 'number of managers (m1, m2, ...)', unsigned, 3)
    .option('--workers <n>', 'number of workers (w1, w2, ...)', unsigned, 2)
    .option(...subnet)
    .option('--engine <file>', "daemon to run; must accept dockerd's flags (default: the shoald next to this command)")
    .action(async (o: Named & { managers: number; workers: number; subnet: string; engine?: string }) =>
      (await lab()).commands.up({ ...o, engine: o.engine ?? '' }, print),
    )

  named('ls', 'List the hosts').action(async (o: Named) => (await lab()).commands.ls(o.name, print))

  named('exec', 'Run a command on a host, with DOCKER_HOST and SHOAL_HOST set to its daemon')
    .argument('<host>')
    .argument('<command...>')
    .stopAtFirstArgument('HOST COMMAND [ARG...]')
    .action(async (host: string, command: string[], o: Named) => {
      throw new Exit(await (await lab()).commands.exec(o.name, host, command))
    })

  named('kill', 'Power off a host: disconnect it and kill all its processes')
    .argument('<host>')
    .action(async (host: string, o: Named) => (await lab()).commands.kill(o.name, host, print))

  named('start', 'Power on a host')
    .argument('<host>')
    .action(async (host: string, o: Named) => (await lab()).commands.start(o.name, host, print))

  named('partition', 'Drop all packets between two hosts')
    .argument('<host>')
    .argument('<other>')
    .option('--one-way', 'drop only packets from the first host to the second')
    .action(async (a: string, b: string, o: Named & { oneWay?: boolean }) =>
      (await lab()).commands.partition(o.name, a, b, o.oneWay ?? false, print),
    )

  named('heal', 'Remove all network partitions').action(async (o: Named) => (await lab()).commands.heal(o.name, print))

  named('down', 'Stop and remove the lab').action(async (o: Named) => (await lab()).commands.down(o.name, print))

  parent
    .command('registry', { hidden: true })
    .description('Serve images below a directory')
    .argument('<dir>')
    .argument('<address>')
    .action(async (dir: string, address: string) => (await lab()).commands.registry(dir, address))
}
