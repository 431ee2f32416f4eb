import type { EngineClient } from '../../common/api/engine-client.js'
import { systemClock } from '../../common/clock.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { nameList, Poller } from '../polling.js'
import {
  type MaintenanceStatus,
  type Operation,
  requireUnblocked,
  showPlan,
  showState,
  waitForOperation,
} from './maintenance-progress.js'
import { startPackageUpgrade } from './upgrade-packages.js'

/** How long the daemon may be unavailable, in ms. It restarts or reboots as a part of the operation. */
const UNAVAILABLE_MAX_MS = 15 * 60_000

interface CommonFlags {
  cancel?: boolean
  detach?: boolean
  dryRun?: boolean
}

interface UpgradeFlags extends CommonFlags {
  finalize?: boolean
  noRollback?: boolean
  package?: string[]
  rollback?: boolean
}

interface RebootFlags extends CommonFlags {
  allowDowntime?: boolean
  ifRequired?: boolean
}

const countNodes = (n: number): string => `${n} node${n === 1 ? '' : 's'}`
const namesIn = ({ Steps }: Operation, phase: string): string[] =>
  Steps.filter((step) => step.Phase === phase).map((step) => printable(step.Hostname))

export function registerMaintenance(parent: Command, cli: Cli): void {
  const noRollback = parent.createOption('--no-rollback', 'upgrade without the possibility of a rollback')
  // It is a flag of its own, and not the negation of --rollback.
  noRollback.negate = false
  parent
    .command('upgrade')
    .description('Upgrade Shoal on all nodes, one at a time')
    .argument('[version]')
    .option('--cancel', 'stop after the current node')
    .option('-d, --detach', 'do not wait until the upgrade has ended')
    .option('--dry-run', 'only show the order of the nodes, and what prevents the upgrade')
    .option('--finalize', 'enable the features of the new version, and give up the rollback')
    .option(
      '--package <file>',
      'install this .deb instead of one from an apt source; repeat it for each architecture',
      collect,
    )
    .option('--rollback', 'return to the version before the last upgrade')
    .addOption(noRollback)
    .action((version: string | undefined, f: UpgradeFlags) => upgrade(cli, version, f))

  parent
    .command('reboot')
    .description('Drain and reboot nodes, one at a time')
    .argument('[node...]')
    .option('--allow-downtime', 'also reboot nodes whose reboot stops a service, the gateway or the quorum')
    .option('--cancel', 'stop after the current node')
    .option('-d, --detach', 'do not wait until the nodes have rebooted')
    .option('--dry-run', 'only show which nodes would be rebooted or skipped')
    .option('--if-required', 'only nodes that have /run/reboot-required')
    .action((nodes: string[], f: RebootFlags) => reboot(cli, nodes, f))

  parent
    .command('maintenance')
    .description('Show the state of the last upgrade or reboot')
    .action(() => showStatus(cli))
}

async function showStatus(cli: Cli): Promise<void> {
  const status = await (await cli.api()).get<MaintenanceStatus>('/shoal/swarm/maintenance')
  if (status.Operation) showState(cli, status.Operation)
  else cli.out('No upgrade or reboot has run.\n')
  showUnfinalized(cli, status)
  if (status.NextReboot)
    cli.out(`Next scheduled reboot of the nodes that require one: ${status.NextReboot.replace(/\.\d+/, '')}\n`)
}

async function upgrade(cli: Cli, version: string | undefined, f: UpgradeFlags): Promise<void> {
  const isUpgrade = version !== undefined || f.package !== undefined
  const modes = [isUpgrade, f.rollback, f.finalize, f.cancel].filter(Boolean).length
  if (modes !== 1) throw new Exit(1, 'give one of VERSION, --package, --rollback, --finalize and --cancel')
  if (version?.endsWith('.deb')) throw new Exit(1, `invalid version "${version}": put --package before each file`)
  if (f.noRollback && !isUpgrade) throw new Exit(1, '--no-rollback needs a VERSION or --package')
  if ((f.dryRun || f.detach) && !isUpgrade && !f.rollback)
    throw new Exit(1, `${f.dryRun ? '--dry-run' : '--detach'} needs a VERSION, --package or --rollback`)
  const api = await cli.api()
  if (f.cancel) return showCancelled(cli, await api.delete<Operation>('/shoal/swarm/upgrade'))
  if (f.finalize) {
    const { Version } = await api.post<{ Version: string }>('/shoal/swarm/upgrade/finalize')
    return cli.out(`The upgrade to ${Version} is finalized.\n`)
  }
  const body = { Version: version, Rollback: f.rollback, NoRollback: f.noRollback, DryRun: f.dryRun }
  const started = f.package
    ? await startPackageUpgrade(cli, f.package, body)
    : await api.post<Operation>('/shoal/swarm/upgrade', { body })
  showPlan(cli, started)
  if (f.dryRun) {
    requireUnblocked(started)
    const count = namesIn(started, 'pending').length
    const downloads = started.Steps.some((step) => step.Phase === 'pending' && !step.Manual)
    const unchecked = f.package
      ? ' Dependencies and free space were not checked: every node checks them before any package is installed.'
      : ' The packages were not checked: every node downloads them before any is installed.'
    const check = downloads ? unchecked : ''
    return cli.out(`Would ${f.rollback ? 'roll back' : 'upgrade'} ${countNodes(count)}.${check}\n`)
  }
  if (f.detach && started.State === 'running') return showDetached(cli, started)
  if (f.package && started.State === 'running')
    cli.out('The upgrade continues if this command ends. To see its state, run: shoal swarm maintenance\n')
  const status = await waitForOperation(pollerOf(api, cli), cli, started)
  const count = namesIn(status.Operation, 'done').length
  if (f.rollback && status.Unfinalized)
    throw new Exit(
      1,
      `rolled back ${countNodes(count)}, and skipped ${nameList(namesIn(status.Operation, 'skipped'))}: when the nodes that are down are back or removed, run shoal swarm upgrade --rollback again`,
    )
  if (f.rollback) cli.out(`Rolled back ${countNodes(count)}.\n`)
  else
    cli.out(
      count > 0 ? `Upgraded ${countNodes(count)} to ${started.Version}.\n` : `All nodes run ${started.Version}.\n`,
    )
  showUnfinalized(cli, status)
}

async function reboot(cli: Cli, nodes: readonly string[], f: RebootFlags): Promise<void> {
  if (f.cancel && (nodes.length > 0 || f.dryRun || f.detach || f.ifRequired || f.allowDowntime))
    throw new Exit(1, '--cancel stops the whole reboot: use it without nodes and other options')
  const api = await cli.api()
  if (f.cancel) return showCancelled(cli, await api.delete<Operation>('/shoal/swarm/reboot'))
  const isFailure = (rebooted: number, skipped: readonly string[]): boolean =>
    skipped.length > 0 && (nodes.length > 0 || rebooted === 0)
  const body = { Nodes: nodes, IfRequired: f.ifRequired, AllowDowntime: f.allowDowntime, DryRun: f.dryRun }
  const started = await api.post<Operation>('/shoal/swarm/reboot', { body })
  showPlan(cli, started)
  if (f.dryRun) requireUnblocked(started)
  if (started.Steps.length === 0) return cli.out('No node requires a reboot.\n')
  if (f.dryRun) {
    const count = namesIn(started, 'pending').length
    const skipped = namesIn(started, 'skipped')
    if (isFailure(count, skipped)) throw new Exit(1, `would reboot ${countNodes(count)}, and skip ${nameList(skipped)}`)
    return cli.out(
      `Would reboot ${countNodes(count)}. Containers that belong to no service are not checked, and stop with their host.\n`,
    )
  }
  if (started.State === 'running') {
    if (f.detach) return showDetached(cli, started)
    cli.out('The reboot continues if this command ends. To see its state, run: shoal swarm maintenance\n')
  }
  const { Operation: ended } = await waitForOperation(pollerOf(api, cli), cli, started)
  const [done, skipped] = [namesIn(ended, 'done'), namesIn(ended, 'skipped')]
  const result = `${countNodes(done.length)}${skipped.length > 0 ? `, and skipped ${nameList(skipped)}` : ''}`
  if (isFailure(done.length, skipped)) throw new Exit(1, `rebooted ${result}`)
  cli.out(`Rebooted ${result}.\n`)
}

const pollerOf = (api: EngineClient, cli: Cli): Poller =>
  new Poller(api, (line) => cli.err(`${line}\n`), systemClock, UNAVAILABLE_MAX_MS)

function showDetached(cli: Cli, { Kind }: Operation): void {
  cli.out(`The ${Kind} is in progress. To see its state, run: shoal swarm maintenance\n`)
}

function showCancelled(cli: Cli, { Kind, State }: Operation): void {
  cli.out(State === 'running' ? `The ${Kind} stops after the current node.\n` : `The ${Kind} is ${State}.\n`)
}

function showUnfinalized(cli: Cli, { Unfinalized }: MaintenanceStatus): void {
  if (!Unfinalized) return
  const automatic = Unfinalized.FinalizeAt
    ? `. It is finalized automatically on ${Unfinalized.FinalizeAt.slice(0, 10)}`
    : ''
  cli.out(
    `The upgrade to ${Unfinalized.Version} can be rolled back, and its new features are disabled, until you run shoal swarm upgrade --finalize${automatic}.\n`,
  )
}
