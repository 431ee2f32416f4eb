import {
  RAFT_PATH,
  RAFT_TAIL_MAX,
  type RaftEntryJson,
  type RaftJson,
  type RaftLogJson,
  type RaftManagerJson,
  raftTable,
} from '../../common/api/raft.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit, unsigned } from '../command.js'
import { DOCUMENT_FORMAT_HELP, printDocument } from '../format/document.js'
import { alignRows } from '../format/table.js'

export function registerRaft(parent: Command, cli: Cli): void {
  parent
    .command('raft')
    .description("Show the managers' Raft roles, terms and indexes, and the last entries of the log")
    .option('--format <format>', DOCUMENT_FORMAT_HELP)
    .option('--node <node>', 'manager whose log to list (default: the one that gets the request)')
    .option('-n, --tail <n>', `number of entries to list, up to ${RAFT_TAIL_MAX}`, unsigned, 10)
    .action(async ({ format, node, tail }: { format?: string; node?: string; tail: number }) => {
      if (node === '') throw new Exit(1, '--node is empty: name a manager')
      const raft = await (await cli.api()).get<RaftJson>(RAFT_PATH, { tail, ...(node && { node }) })
      printDocument(cli, raft, format, raftText)
      if (node && !raft.Log) throw new Exit(1, `manager ${node} has not sent its log`)
    })
}

/** The managers, why some have not reported, and the log. */
export function raftText(raft: RaftJson): string {
  const { Managers: managers, Log: log } = raft
  if (!managers)
    return alignRows(raftTable([{ ...raft, Hostname: 'self', State: 'up', Leader: raft.LeaderAddr || undefined }]))
  const notes = [...managers.flatMap(errorNote), ...quorumNote(managers)].map((note) => `${printable(note)}\n`)
  return [alignRows(raftTable(managers)), notes.join(''), log ? logText(log) : ''].filter(Boolean).join('\n')
}

function errorNote({ Hostname, Addr, Error: error, MatchIndex }: RaftManagerJson): string[] {
  const replicated = MatchIndex ? `; the leader has replicated the log to it up to index ${MatchIndex}` : ''
  return error ? [`${Hostname} (${Addr}): ${error}${replicated}`] : []
}

function quorumNote(managers: readonly RaftManagerJson[]): string[] {
  const voters = managers.filter((m) => !m.Learner)
  const up = voters.filter((m) => m.State === 'up').length
  const quorum = Math.floor(voters.length / 2) + 1
  return up < quorum ? [`This manager reaches ${up} of ${voters.length} managers, and a quorum needs ${quorum}.`] : []
}

function logText({ Hostname, FirstIndex, LastIndex, SnapshotIndex, Entries }: RaftLogJson): string {
  const range = LastIndex < FirstIndex ? 'no entries' : `entries ${FirstIndex} to ${LastIndex}`
  const snapshot = SnapshotIndex > 0 ? `, and a snapshot at index ${SnapshotIndex}` : ''
  const heading = ['INDEX', 'TERM', 'COMMITTED', 'ACTION', 'KIND', 'NAME']
  const table = Entries.length > 0 ? alignRows([heading, ...Entries.flatMap(entryRows)]) : ''
  return `The log of ${printable(Hostname)} has ${range}${snapshot}.\n${table}`
}

/** A row for each change. */
function entryRows({ Index, Term, Committed, Changes, OmittedChanges }: RaftEntryJson): string[][] {
  const rows = Changes.map(({ Action, Kind, Name, State }) => [Action, Kind, State ? `${Name} (${State})` : Name])
  if (OmittedChanges) rows.push(['-', '-', `(${OmittedChanges} more)`])
  if (rows.length === 0) rows.push(['no-op', '-', '-'])
  return rows.map((row) => [String(Index), String(Term), Committed ? 'yes' : 'no', ...row])
}
