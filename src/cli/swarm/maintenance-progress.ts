// Shows the plan and the progress of an upgrade or a reboot.

import { printable } from '../../common/printable.js'
import { type Cli, Exit } from '../command.js'
import { align } from '../format/table.js'
import { failed, followOperation, type OperationStatus } from '../operation-wait.js'
import type { Poller } from '../polling.js'

const POLL_MS = 1000

export interface Step {
  readonly NodeID: string
  readonly Hostname: string
  readonly Phase: string
  readonly From: string
  readonly To: string
  readonly Manual: boolean
  readonly Note: string
  /** The digest of the uploaded package that the node installs. */
  readonly Package?: string
}

export interface Operation {
  readonly ID: string
  readonly Kind: 'upgrade' | 'rollback' | 'reboot'
  readonly Version: string
  readonly State: 'planned' | 'running' | 'paused' | 'completed' | 'cancelled'
  readonly Message: string
  readonly Command: string
  readonly Steps: readonly Step[]
  readonly Blockers?: readonly string[]
}

export interface MaintenanceStatus {
  readonly Operation: Operation | null
  readonly Unfinalized: { readonly Version: string; readonly FinalizeAt: string | null } | null
  readonly NextReboot: string | null
}

type Output = Pick<Cli, 'out'>

const table = (rows: readonly (readonly string[])[]): string =>
  align(rows.map((row) => row.map((cell) => printable(cell)).join('\t')))

export function showPlan(cli: Output, { Kind, Steps }: Operation): void {
  const actionOf = ({ Phase, Manual, From, To }: Step): string => {
    if (Phase === 'skipped' || Phase === 'done') return Phase === 'done' ? 'none' : 'skip'
    return Kind === 'reboot' ? 'reboot' : `${From || 'unknown'} -> ${To}${Manual ? ' (manual)' : ''}`
  }
  if (Steps.length > 0)
    cli.out(table([['NODE', 'ACTION', 'NOTE'], ...Steps.map((s) => [s.Hostname, actionOf(s), s.Note])]))
}

/** Fails with the blockers of a plan, if it has any. */
export function requireUnblocked({ Blockers = [], Kind }: Operation): void {
  if (Blockers.length > 0)
    throw new Exit(1, [`the ${Kind} cannot begin:`, ...Blockers.map((text) => `- ${printable(text)}`)].join('\n'))
}

export function showState(cli: Output, { Command, State, Message, Steps }: Operation): void {
  cli.out(`${printable(`${Command}: ${State}${Message ? `: ${Message}` : ''}`)}\n`)
  if (Steps.length > 0) cli.out(table([['NODE', 'STATE', 'NOTE'], ...Steps.map((s) => [s.Hostname, s.Phase, s.Note])]))
}

function phaseText({ Phase, To, Note, Package }: Step, kind: Operation['Kind']): string | null {
  switch (Phase) {
    case 'pending':
    case 'downloaded':
      return null
    case 'downloading':
      // A rollback installs the package that the upgrade has kept on the node.
      return Package || kind === 'rollback' ? `checking the package of ${To}` : `${Phase} ${To}`
    case 'installing':
      return `${Phase} ${To}`
    case 'manual':
      return `waiting: ${Note}`
    case 'verifying':
      return 'waiting until the node and its services are stable'
    case 'draining':
    case 'skipped':
      return Note === '' ? Phase : `${Phase}: ${Note}`
    default:
      return Phase
  }
}

/**
 * Prints each change until the operation has completed.
 *
 * @throws Exit if it is paused or cancelled, or if its end was not seen
 */
export async function waitForOperation(
  poller: Poller,
  cli: Output,
  started: Operation,
): Promise<MaintenanceStatus & { readonly Operation: Operation }> {
  // The plan has shown these.
  const phases = new Map(
    started.Steps.filter((s) => ['skipped', 'done'].includes(s.Phase)).map((s) => [s.NodeID, s.Phase]),
  )
  const read = (): Promise<MaintenanceStatus> => poller.get('/shoal/swarm/maintenance')
  const statusOf = ({ Operation: operation }: MaintenanceStatus): OperationStatus => {
    if (operation?.ID !== started.ID)
      return failed(
        `the result of the ${started.Kind} is unknown, since another operation has followed it: see shoal status`,
      )
    const changed = operation.Steps.filter((step) => phases.get(step.NodeID) !== step.Phase)
    // A step ends before the next one begins.
    for (const step of changed.sort((a, b) => Number(b.Phase === 'done') - Number(a.Phase === 'done'))) {
      phases.set(step.NodeID, step.Phase)
      const text = phaseText(step, operation.Kind)
      if (text !== null) cli.out(`${printable(`${step.Hostname}: ${text}`)}\n`)
    }
    const { State, Kind, Message, Command } = operation
    if (State === 'completed') return { state: 'completed' }
    if (State === 'cancelled') return failed(`the ${Kind} was cancelled`)
    if (State === 'paused')
      return failed(`${printable(`the ${Kind} is paused: ${Message}`)}\nTo resume it, run: ${printable(Command)}`)
    return { state: 'running', message: Message && `waiting: ${Message}` }
  }
  const status = await followOperation(poller, { read, statusOf, intervalMs: POLL_MS }, (line) => cli.out(`${line}\n`))
  return { ...status, Operation: status.Operation! }
}
