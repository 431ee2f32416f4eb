import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type Finding, findingLines } from '../../host-check/finding.js'
import { ApiError } from '../api.js'
import { type Cli, type Command, Exit } from '../command.js'
import { IS_CLI_ONLY } from '../version.js'

/** `system check` lists what keeps containers from working on the engine's host. */
export function registerCheck(parent: Command, cli: Cli): void {
  parent
    .command('check')
    .description("Check the daemon's host for problems that prevent containers from running")
    .option('--format <format>', "format output: 'json'")
    .option('-v, --verbose', 'also show passed checks')
    .action(async (f: { format?: string; verbose?: boolean }) => {
      if (f.format && f.format !== 'json') throw new Exit(1, `unknown format "${f.format}": use json`)
      const all = await findings(cli)
      if (f.format) cli.out(`${JSON.stringify(all)}\n`)
      else cli.out(findingLines(all, f.verbose === true) || 'No problems found on this host.\n')
      if (all.some((x) => x.severity === 'fault')) throw new Exit(1)
    })
}

/** Queries the daemon. If the local daemon does not respond, runs `shoald --check` instead. */
async function findings(cli: Cli): Promise<readonly Finding[]> {
  const api = await cli.api()
  try {
    return await api.get<Finding[]>('/system/check')
  } catch (e) {
    if (!(e instanceof ApiError)) throw e
    if (e.status === 404) throw new Exit(1, `the daemon at ${api.host} is not shoald, or does not support this check`)
    if (IS_CLI_ONLY || e.status !== 0 || !api.host.startsWith('unix://') || process.getuid?.() !== 0) throw e
    cli.err(`${e.message} Results of shoald --check:\n`)
    return ownFindings()
  }
}

function ownFindings(): Finding[] {
  const beside = join(dirname(process.argv[1] ?? ''), '../../../bin/shoald')
  const { error, stdout, stderr } = spawnSync(existsSync(beside) ? beside : 'shoald', ['--check', '--json'], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  if (error) throw new Exit(1, `failed to run shoald: ${error.message}`)
  // Configuration errors are reported instead of findings.
  if (stdout === '') throw new Exit(1, stderr.trim())
  return JSON.parse(stdout) as Finding[]
}
