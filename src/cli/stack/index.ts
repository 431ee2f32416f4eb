import type { ServiceJson } from '../../common/api/service.js'
import type { TaskJson } from '../../common/api/task.js'
import { projectYaml } from '../../compose/index.js'
import { STACK } from '../../compose/stack/index.js'
import {
  type Cli,
  type Command,
  collect,
  Exit,
  filters,
  type ListFlags,
  listFlags,
  printList,
  signedSeconds,
} from '../command.js'
import { style } from '../compose/bring-up.js'
import { Context } from '../compose/context.js'
import { Progress } from '../compose/progress.js'
import { runSubcommand } from '../compose/run-subcommand.js'
import { withSearchFlags } from '../container/log-search.js'
import { type StatusFlags, showStatus, statusFlags } from '../system/status.js'
import { printCurrentTasks } from '../task-rows.js'
import { cancelStack } from './cancel.js'
import { type DeployFlags, deploy } from './deploy.js'
import { checkDeployFlags, deployFlags, type ProgressFlags } from './deploy-flags.js'
import { registerGrants } from './grants.js'
import { printHistory } from './history.js'
import { type LogFlags, printStackLogs } from './logs.js'
import { requireVisible } from './permissions.js'
import { type FileFlags, stackProject, withSeccompProfiles } from './project.js'
import { registerQuota } from './quota.js'
import { type RemoveFlags, removeStacks, stackRows } from './remove.js'
import { type RollbackFlags, restoreRevision } from './restore-revision.js'
import { waitForStack } from './wait.js'

const fileFlags = (c: Command): Command =>
  c
    .option('-c, --compose-file <file>', 'path to a Compose file, or "-" to read from stdin', collect)
    .option('--env-file <file>', 'file of variables for interpolation; .env is not read by default', collect)
    .option('--profile <name>', 'specify a profile to enable', collect)

/** Registers `stack`, which deploys Compose files to the swarm. */
export function registerStack(parent: Command, cli: Cli): void {
  const warn = (text: string): void => cli.err(`WARNING: ${text}\n`)
  deployFlags(
    fileFlags(
      parent
        .command('deploy')
        .alias('up')
        .description('Deploy a new stack or update an existing stack; for a Compose project, use "shoal deploy"'),
    ),
  )
    .argument('[stack]')
    .option('--build', 'build the images of services with a build section, even if they exist')
    .option('--rollback-on-failure', 'roll back the whole stack if a service fails')
    .option('-y, --yes', 'confirm that a project of "shoal deploy" loses its protection')
    .action(async (name: string | undefined, f: DeployFlags & FileFlags & ProgressFlags, command: Command) => {
      const flags = checkDeployFlags(f, command)
      const context = new Context(cli, () => ({ ansi: 'auto', progress: f.progress }))
      using progress = new Progress(cli, style(context, f.quiet))
      await deploy(context, withSeccompProfiles(stackProject(name, f, warn)), flags, progress)
    })
  fileFlags(
    parent.command('config').description('Outputs the final config file, after doing merges and interpolations'),
  )
    .argument('[stack]')
    .action((name: string | undefined, f: FileFlags) =>
      cli.out(projectYaml(stackProject(name, f, warn, { addsNames: name !== undefined }))),
    )
  parent
    .command('ls')
    .alias('list')
    .description('List stacks')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .action(async (f: ListFlags) => {
      const columns = { Name: 'NAME', Services: 'SERVICES' }
      printList(cli, await stackRows(cli), { columns, shown: Object.keys(columns), id: 'Name' }, f)
    })
  parent
    .command('rm')
    .aliases(['remove', 'down'])
    .description('Remove one or more stacks')
    .argument('<stack...>')
    .option('-d, --detach', 'do not wait for the tasks to stop')
    .option('-v, --volumes', "also remove the stack's volumes on all nodes, with their data")
    .option('-y, --yes', 'with --volumes: do not prompt for confirmation on a terminal')
    .action((stacks: string[], f: RemoveFlags) => removeStacks(cli, stacks, f))
  listFlags(parent.command('services').description('List the services in the stack'))
    .argument('<stack>')
    .action(async (stack: string, f: ListFlags) => {
      const label = `label=${STACK.namespace}=${stack}`
      const found = await (await cli.api()).get<ServiceJson[]>('/services', {
        filters: filters([...(f.filter ?? []), label]),
      })
      if (found.length === 0) return reportEmpty(cli, stack)
      const { registerService } = await import('../service/index.js')
      const words = [...(f.filter ?? []), label].flatMap((x) => ['--filter', x])
      await runSubcommand(cli, registerService, [
        'ls',
        ...words,
        '--format',
        f.format ?? '',
        ...(f.quiet ? ['--quiet'] : []),
      ])
    })
  listFlags(parent.command('ps').description('List the tasks in the stack'))
    .argument('<stack>')
    .option('-a, --all', 'show earlier tasks on a terminal too')
    .option('--no-resolve', 'do not map IDs to Names')
    .option('--no-trunc', 'do not truncate output')
    .action(async (stack: string, f: ListFlags & { resolve: boolean; trunc: boolean }) => {
      const api = await cli.api()
      const label = `label=${STACK.namespace}=${stack}`
      const tasks = await api.get<TaskJson[]>('/tasks', { filters: filters([...(f.filter ?? []), label]) })
      if (tasks.length === 0) return reportEmpty(cli, stack)
      await printCurrentTasks(cli, tasks, f)
    })
  registerOperations(parent, cli)
}

/** The subcommands that treat a running stack as a whole. */
function registerOperations(parent: Command, cli: Cli): void {
  const named = (stack: string): string => {
    if (stack.trim() === '') throw new Exit(1, 'invalid stack name: it is empty')
    return stack
  }
  registerGrants(parent, cli, named)
  registerQuota(parent, cli, named)
  statusFlags(
    parent
      .command('status')
      .description('Show the services and problems of a stack; exits with status 1 if there is a problem'),
  )
    .argument('<stack>')
    .action((stack: string, f: StatusFlags) => showStatus(cli, f, named(stack)))
  withSearchFlags(parent.command('logs'))
    .description('Fetch the logs of all services of a stack, merged by time')
    .argument('<stack>')
    .option('-f, --follow', 'follow log output')
    .option('--since <time>', 'show logs since a timestamp or relative time (e.g. "42m")')
    .option('-n, --tail <lines>', "number of lines to show from the end of each task's log", 'all')
    .option('-t, --timestamps', 'show timestamps')
    .action((stack: string, f: LogFlags) => printStackLogs(cli, named(stack), f))
  parent
    .command('wait')
    .description('Wait until the last deploy of a stack has ended; exits with status 1 if it has failed')
    .argument('<stack>')
    .option('--progress <type>', 'set type of progress output (auto, tty, plain, quiet)', 'auto')
    .option('-q, --quiet', 'suppress progress output')
    .option('--wait-timeout <seconds>', 'maximum time to wait; the deploy continues', signedSeconds)
    .action(async (stack: string, f: { progress: string; quiet?: boolean; waitTimeout?: number }) => {
      const context = new Context(cli, () => ({ ansi: 'auto', progress: f.progress }))
      using progress = new Progress(cli, style(context, f.quiet))
      await waitForStack(await context.api(), { stack: named(stack), timeoutSeconds: f.waitTimeout }, progress)
    })
  parent
    .command('cancel')
    .description('Cancel the deploy or rollback of a stack that is in progress, without undoing its changes')
    .argument('<stack>')
    .option(
      '--force',
      'open a stack that a rehearsed deploy has closed, without waiting for its services or its standby',
    )
    .action((stack: string, f: { force?: boolean }) => cancelStack(cli, named(stack), f.force))
  parent
    .command('history')
    .description('List the revisions of a stack')
    .argument('<stack>')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--no-trunc', 'do not truncate output')
    .option('-q, --quiet', 'only display revision numbers')
    .action((stack: string, f: ListFlags) => printHistory(cli, named(stack), f))
  parent
    .command('rollback')
    .description('Roll back all services of a stack to the last revision that worked, or to the given one')
    .argument('<stack>')
    .argument('[revision]')
    .option('--with-data', "also return the volumes to that revision's restore point, which discards later writes")
    .option('--keep-data', 'keep the present data, although a later release has run on it or its undo is blocked')
    .option('--interrupt-jobs', "stop a project's running jobs instead of waiting for them")
    .option(
      '--max-age <duration>',
      'with --with-data, the oldest restore point to accept, such as 3d (default with --force: the retention)',
    )
    .option(
      '-f, --force',
      "do not prompt for confirmation of --with-data, or of a project's removals, which fail without a terminal",
    )
    .option('-d, --detach', 'exit immediately instead of waiting for the services to converge')
    .option('--dry-run', 'validate and show the planned changes without applying them')
    .option('--progress <type>', 'set type of progress output (auto, tty, plain, quiet)', 'auto')
    .option('-q, --quiet', 'suppress progress output')
    .option('--wait-timeout <seconds>', 'maximum time to wait for the services to converge', signedSeconds)
    .option('--with-registry-auth', 'send registry authentication details to the nodes')
    .action(
      async (stack: string, number: string | undefined, f: RollbackFlags & { progress: string; quiet?: boolean }) => {
        const context = new Context(cli, () => ({ ansi: 'auto', progress: f.progress }))
        using progress = new Progress(cli, style(context, f.quiet))
        await restoreRevision(context, { stack: named(stack), number }, f, progress)
      },
    )
}

async function reportEmpty(cli: Cli, stack: string): Promise<void> {
  await requireVisible(await cli.api(), stack)
  cli.err(`Nothing found in stack: ${stack}\n`)
}
