import test from 'ava'
import type { Cli } from '../../src/cli/command.js'
import { Poller } from '../../src/cli/polling.js'
import { moveVolume, waitForMove } from '../../src/cli/volume/move.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const [w1, w2] = [
  { NodeID: 'n1', Hostname: 'w1' },
  { NodeID: 'n2', Hostname: 'w2' },
]
const switched = (...copies: object[]) => ({
  ...{ Name: 'data', Home: w2, Generation: 2, Move: null, LastMove: { ID: 'move', Error: '' } },
  Copies: [{ ...w1, State: 'active', Generation: 1 }, ...copies],
})
const staged = { ...w2, State: 'staged', Generation: 1 }

/** What the command prints, or its error, if the daemon gives these responses and then repeats the last. */
async function outputOf(...responses: object[]): Promise<string> {
  const clock = new FakeClock()
  const get = async <T>(): Promise<T> => (responses.length > 1 ? responses.shift() : responses[0]) as T
  let output = ''
  const print = (line: string): void => {
    output += line
  }
  const move = { ID: 'move', Volumes: ['data'], Source: w1, Target: w2 }
  waitForMove(new Poller({ get }, () => {}, clock), move, print).catch((e: Error) => print(`error: ${e.message}`))
  await clock.advance(70_000)
  return output
}

test('a move succeeds once the target has made its copy the volume', async (t) => {
  const active = { ...w2, State: 'active', Generation: 2 }
  t.regex(await outputOf(switched(staged), switched(staged), switched(active)), /^moved and verified/)
})

test('a move that has waited for a restore on another node names that as the place of the old copy', async (t) => {
  const copies = [
    { NodeID: 'n3', Hostname: 'w3', State: 'retired', Generation: 2 },
    { ...w2, State: 'active', Generation: 3 },
  ]
  t.regex(await outputOf({ ...switched(...copies), Generation: 3 }), /the old copy stays on w3 until/)
})

test('a move fails if the target keeps its copy staged', async (t) => {
  const error = /^error: data was copied to w2, its new home, but that node has not put it to use/
  t.regex(await outputOf(switched(staged)), error)
  t.regex(await outputOf(switched(staged, { ...w2, State: 'active', Generation: 0 })), error)
})

/** What a dry run prints, followed by its error. */
async function dryRun(WaitingFor: string, FreeBytes?: number): Promise<string> {
  const volume = { Labels: {}, Services: [], Copies: [{ ...w1, State: 'active', Size: 1000 }] }
  const api = {
    get: async (path: string) => (path.startsWith('/nodes') ? { ID: 'n2' } : volume),
    post: async () => ({ Volumes: ['data'], Source: w1, Target: { ...w2, FreeBytes }, WaitingFor }),
  }
  const lines: string[] = []
  const cli = { api: async () => api, out: (line: string) => lines.push(line) } as unknown as Cli
  await moveVolume(cli, 'data', 'w2', { dryRun: true }).catch((e: Error) => lines.push(`error: ${e.message}`))
  return lines.join('')
}

test('a dry run says what the move would wait for, and fails if it cannot check the space', async (t) => {
  const [reason, move] = ['node w2 is being rebooted', 'would move data from w1 to w2: 1kB, with 5kB free there\n']
  t.is(await dryRun('', 5000), move)
  t.is(await dryRun(reason, 5000), `would wait: ${reason}\n${move}`)
  t.is(await dryRun(reason), `would wait: ${reason}\nerror: node w2 did not report its free space: try again`)
})
