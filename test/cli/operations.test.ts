import test from 'ava'
import { waitUntilEnded } from '../../src/cli/operation-wait.js'
import { Poller } from '../../src/cli/polling.js'
import { FakeClock } from '../manager/support/fake-clock.js'

async function printed(...states: (string | object)[]): Promise<string> {
  const clock = new FakeClock()
  const responses = states.map((State) => (typeof State === 'string' ? { State } : State))
  const api = { get: async <T>() => ({ Kind: 'move', Subject: 'data', Message: '', ...responses.shift() }) as T }
  const lines: string[] = []
  const cli = { out: (line: string) => void lines.push(line) }
  await Promise.all([waitUntilEnded(new Poller(api, cli.out, clock), cli, 'm'), clock.advance(5000)])
  return lines.join('')
}

test('waiting for an operation prints each change, and succeeds only if it completes', async (t) => {
  t.is(await printed('running', 'running', 'completed'), 'move running\nmove completed\n')
  for (const state of ['paused', 'failed', 'cancelled'])
    await t.throwsAsync(printed('running', state), { message: `move ${state}` })
})

test('an operation that waits is shown with the reason, and is followed further', async (t) => {
  t.is(
    await printed({ State: 'running', WaitingFor: 'node w2 is being rebooted' }, 'running', 'completed'),
    'move waiting: volume data: node w2 is being rebooted\nmove running\nmove completed\n',
  )
})
