import { type Command, collect, Exit, whole } from '../command.js'
import type { Context } from './context.js'
import { runSubcommand } from './run-subcommand.js'
import { terminalFlags } from './terminal.js'

const repeat = (name: string, all: readonly string[] = []): string[] => all.flatMap((v) => [name, v])

interface ExecFlags {
  readonly detach?: boolean
  readonly env?: string[]
  readonly index?: number
  readonly interactive: boolean
  readonly privileged?: boolean
  readonly TTY: boolean
  readonly tty?: boolean
  readonly user?: string
  readonly workdir?: string
}

/**
 * Registers `exec`, `attach`, `cp` and `stats`. They look up the containers of a service, and call the commands for
 * containers.
 */
export function registerSession(parent: Command, context: Context): void {
  const { cli } = context
  terminalFlags(parent.command('exec').description('Execute a command in a running container'))
    .argument('<service>')
    .argument('<command>')
    .argument('[args...]')
    .stopAtFirstArgument('SERVICE COMMAND [ARGS...]')
    .option('-d, --detach', 'detached mode: run command in the background')
    .option('-e, --env <list>', 'set environment variables', collect)
    .option('--index <number>', 'index of the container if service has multiple replicas', whole)
    .option('-i, --interactive', 'keep STDIN open even if not attached', true)
    .option('--privileged', 'give extended privileges to the process')
    .option('-T, --no-TTY', 'disable pseudo-TTY allocation')
    .option('-u, --user <user>', 'run the command as this user')
    .option('-w, --workdir <dir>', 'path to workdir directory for this command')
    .action(async (service: string, command: string, args: string[], f: ExecFlags) => {
      const c = await context.serviceContainer(service, f.index)
      const isTerminal = f.TTY && f.tty !== false && process.stdin.isTTY === true && process.stdout.isTTY === true
      const { registerSession: register } = await import('../container/session.js')
      await runSubcommand(cli, register, [
        'exec',
        ...(f.detach ? ['--detach'] : []),
        ...(f.interactive && !f.detach ? ['--interactive'] : []),
        ...(isTerminal && !f.detach ? ['--tty'] : []),
        ...(f.privileged ? ['--privileged'] : []),
        ...repeat('--env', f.env),
        ...(f.user ? ['--user', f.user] : []),
        ...(f.workdir ? ['--workdir', f.workdir] : []),
        c.Id,
        command,
        ...args,
      ])
    })
  parent
    .command('attach')
    .description("Attach local standard input, output, and error streams to a service's running container")
    .argument('<service>')
    .option('--detach-keys <keys>', 'override the key sequence for detaching from a container', '')
    .option('--index <number>', 'index of the container if service has multiple replicas', whole)
    .option('--no-stdin', 'do not attach STDIN')
    .option('--sig-proxy', 'proxy all received signals to the process', true)
    .action(async (service: string, f: { detachKeys: string; index?: number; stdin: boolean; sigProxy: boolean }) => {
      const c = await context.serviceContainer(service, f.index)
      const { registerSession: register } = await import('../container/session.js')
      const keys = f.detachKeys ? ['--detach-keys', f.detachKeys] : []
      await runSubcommand(cli, register, [
        'attach',
        ...keys,
        ...(f.stdin ? [] : ['--no-stdin']),
        `--sig-proxy=${f.sigProxy}`,
        c.Id,
      ])
    })
  parent
    .command('cp')
    .description('Copy files/folders between a service container and the local filesystem')
    .argument('<source>')
    .argument('<destination>')
    .takes('SERVICE:SRC_PATH DEST_PATH|-\n\tshoal compose cp [OPTIONS] SRC_PATH|- SERVICE:DEST_PATH')
    .option('-a, --archive', 'archive mode (copy all uid/gid information)')
    .option('-L, --follow-link', 'always follow symbol link in SRC_PATH')
    .option('--index <number>', 'index of the container if service has multiple replicas', whole)
    .action(async (from: string, to: string, f: { archive?: boolean; followLink?: boolean; index?: number }) => {
      const { copy, splitReference } = await import('../container/copy.js')
      const source = splitReference(from)
      const target = splitReference(to)
      // A copy from a service reads from one container. A copy to a service writes to all of its containers.
      const isForAll = !source && target && !f.index
      // A task that has stopped never runs again, and its node may have only an old copy of its volumes.
      const all = !((source ?? target) && (await context.stack()))
      const containers = isForAll ? (await context.selectContainers([target.container], { all })).containers : []
      if (containers.length > 1 && from === '-')
        throw new Exit(1, `${target!.container} has several containers: choose one with --index`)
      for (const c of containers) await copy(cli, from, `${c.Id}:${target!.path}`, f)
      if (containers.length > 0) return
      const place = async (text: string, reference: typeof source): Promise<string> =>
        reference ? `${(await context.serviceContainer(reference.container, f.index, all)).Id}:${reference.path}` : text
      await copy(cli, await place(from, source), await place(to, target), f)
    })
  parent
    .command('stats')
    .description('Display a live stream of container(s) resource usage statistics')
    .argument('[service...]')
    .option('-a, --all', 'show all containers (default shows just running)')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--no-stream', 'disable streaming stats and only pull the first result')
    .option('--no-trunc', 'do not truncate output')
    .action(async (services: string[], f: { all?: boolean; format: string; stream: boolean; trunc: boolean }) => {
      const { containers } = await context.selectContainers(services, { all: f.all ?? false, orphans: true })
      if (containers.length === 0) return cli.err('no running containers\n')
      const { registerStats } = await import('../container/stats.js')
      const words = [
        ...(f.format ? ['--format', f.format] : []),
        ...(f.stream ? [] : ['--no-stream']),
        ...(f.trunc ? [] : ['--no-trunc']),
      ]
      await runSubcommand(cli, registerStats, ['stats', ...words, ...containers.map((c) => c.Id)])
    })
}
