import { type Cli, type Command, collect, Exit } from '../command.js'
import { style } from '../compose/bring-up.js'
import { Context, type ProjectFlags } from '../compose/context.js'
import { Progress } from '../compose/progress.js'
import { checkDeployFlags, deployFlags, type ProgressFlags } from '../stack/deploy-flags.js'
import { checkCopyFlags, checkRehearsalFlags } from './copy.js'
import { deployProject } from './deploy-project.js'
import type { ProjectDeployFlags } from './prepared-deploy.js'

type Flags = ProjectDeployFlags & ProgressFlags & Omit<ProjectFlags, 'ansi'> & { readonly rollback: boolean }

/** Adds the flags of `compose` that choose a project. */
export const projectFlags = (command: Command): Command =>
  command
    .option('--env-file <file>', 'file of variables for interpolation, instead of .env', collect)
    .option('-f, --file <file>', 'path to a Compose file, or "-" to read from stdin', collect)
    .option('--profile <name>', 'specify a profile to enable', collect)
    .option('--project-directory <path>', "the directory of relative paths (default: the first file's)")
    .option('-p, --project-name <name>', 'the name of the project and of its stack')

/** Registers `deploy`, which runs a Compose project on the swarm. */
export function registerDeploy(parent: Command, cli: Cli): void {
  const deploy = parent.command('deploy').description('Deploy a Compose project to the swarm, with its files and data')
  deployFlags(projectFlags(deploy))
    .argument('[service...]', 'deploy only these services and what they depend on')
    .option('--allow-missing <path>', 'deploy or build without a file or path that the last deploy had', collect)
    .option('--allow-stale', 'deploy although this checkout lacks a deployed commit, or seems to be of another project')
    .option('--build', 'build services with a build section even if their image is published')
    .option('--copy-of <stack>', "make the stack a sealed copy, with that stack's present data")
    .option(
      '--data <mode>',
      'start new volumes, and the paths of --replace, as a "copy" of their local paths, or "empty"',
    )
    .option('--domain <service=name>', 'give a service of a copy a domain, or "none"', collect)
    .option('--json', 'with --dry-run: print the plan as JSON')
    .option('--keep-data', 'accept the data as it is, also after a later release, and run no earlier or unchanged job')
    .option('--no-build', 'do not build any image')
    .option('--no-rollback', 'keep the services of a failed deploy, for their logs')
    .option('--no-start', 'create new services stopped, until the next deploy, and run no job')
    .option('--open', 'let a copy reach the outside, until its next --copy-of')
    .option('--point <id>', 'with --copy-of: take the data of this restore point')
    .option(
      '--pull',
      'follow the tags of images, also for data stores, the setting "updates" and "pull_policy: missing"',
    )
    .option('--rehearse', 'first run the new revision on a copy of the data, and undo a failed update with its data')
    .option('--no-rehearse', 'skip the rehearsal and the undo that "shoal protect" has turned on')
    .option('--skip-copy', 'do not run the new revision on a copy first, but undo a failed update with its data')
    .option('--interrupt-jobs', 'stop running jobs and one-off containers instead of waiting for them')
    .option(
      '--replace <path>',
      "replace the cluster's file or directory with this local one, and keep a retired copy",
      collect,
    )
    .option('--run-jobs', "run a job again if another release's version of it has run on the data since")
    .option(
      '--take-over <path>',
      'replace the cluster\'s data of this path or volume with that of "compose up"',
      collect,
    )
    .option('-y, --yes', 'confirm the removal of protection, a domain, a mount of data or an updated secret value')
    .action(async (services: string[], given: Flags, command: Command) => {
      const flags = checkDeployFlags(given, command)
      if (flags.data !== undefined && !['copy', 'empty'].includes(flags.data))
        throw new Exit(1, `invalid --data ${JSON.stringify(flags.data)}: use copy or empty`)
      if (flags.json && !flags.dryRun) throw new Exit(1, '--json prints the plan of a dry run: add --dry-run')
      if (flags.prune && services.length > 0)
        throw new Exit(
          1,
          `a deploy of only ${services.join(', ')} removes no other service: leave out --prune or the names`,
        )
      if (flags.pull && flags.resolveImage !== 'always')
        throw new Exit(1, `--pull resolves all tags: leave out --resolve-image ${flags.resolveImage}`)
      if (flags.runJobs && (flags.keepData || flags.start === false))
        throw new Exit(1, `give only one of --run-jobs, ${flags.keepData ? '--keep-data' : '--no-start'}`)
      checkCopyFlags({ ...flags, services })
      checkRehearsalFlags(flags)
      const context = new Context(cli, () => ({ ...flags, ansi: 'auto' }))
      using progress = new Progress(cli, style(context, flags.quiet))
      await context.keepResolvedDirectory()
      const options = {
        ...flags,
        ...(flags.pull && { requiresDigests: true }),
        services,
        rollbackOnFailure: flags.rollback && !flags.copyOf,
      }
      await deployProject(context, options, progress)
    })
}
