import test from 'ava'
import { Poller } from '../../src/cli/polling.js'
import { type Operation, waitForOperation } from '../../src/cli/swarm/maintenance-progress.js'
import { ApiError } from '../../src/common/api/engine-client.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const operation = (
  State: Operation['State'],
  phases: readonly string[],
  fields: Partial<Operation> = {},
): Operation => ({
  ID: 'first',
  Kind: 'upgrade',
  Version: '0.2.1',
  State,
  Message: '',
  Command: 'shoal swarm upgrade 0.2.1',
  Steps: phases.map((Phase, i) => ({
    NodeID: `n${i}`,
    Hostname: `n${i}`,
    Phase,
    From: '0.2.0',
    To: '0.2.1',
    Manual: false,
    Note: '',
  })),
  ...fields,
})

/** What the command prints, and its error, if the daemon gives these answers. Null: it cannot be reached. */
async function follow(...answers: (Operation | null)[]): Promise<string> {
  const clock = new FakeClock()
  const get = async <T>(): Promise<T> => {
    const answer = answers.shift()
    if (!answer) throw new ApiError('no connection', 0)
    return { Operation: answer } as T
  }
  let output = ''
  const out = (text: string): void => {
    output += text
  }
  const poller = new Poller({ get }, () => {}, clock, 300_000)
  const waiting = waitForOperation(poller, { out }, operation('running', ['pending', 'pending'])).then(
    () => out('success'),
    (e: Error) => out(`error: ${e.message}`),
  )
  await clock.advance(400_000)
  await waiting
  return output
}

test('the command outlasts a restart of its daemon that takes minutes', async (t) => {
  const output = await follow(
    operation('running', ['downloaded', 'installing']),
    ...Array<null>(400).fill(null),
    operation('running', ['installing', 'done']),
    operation('completed', ['done', 'done']),
  )
  t.is(output, 'n1: installing 0.2.1\nn1: done\nn0: installing 0.2.1\nn0: done\nsuccess')
})

test('the command fails unless it has seen its own operation complete', async (t) => {
  t.regex(
    await follow(operation('paused', ['failed'], { Message: 'why' })),
    /paused: why\nTo resume it, run: shoal swarm upgrade 0\.2\.1$/,
  )
  t.regex(await follow(operation('cancelled', ['done', 'downloaded'])), /error: the upgrade was cancelled$/)
  t.regex(
    await follow(operation('completed', ['done'], { ID: 'second' })),
    /^error: the result of the upgrade is unknown/,
  )
  t.regex(await follow(operation('running', ['installing'])), /error: .*the result is unknown/s)
})

test('a rollback reports no download, since the nodes have kept the package', async (t) => {
  const output = (Kind: Operation['Kind']): Promise<string> =>
    follow(operation('running', ['downloading'], { Kind }), operation('completed', ['done'], { Kind }))
  t.regex(await output('upgrade'), /^n0: downloading 0\.2\.1\n/)
  t.regex(await output('rollback'), /^n0: checking the package of 0\.2\.1\n/)
})
