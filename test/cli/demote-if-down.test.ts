import test from 'ava'
import { ApiError } from '../../src/cli/api.js'
import { demoteIfDown, waitUntilDemoted } from '../../src/cli/node/demote.js'
import { FakeClock } from '../manager/support/fake-clock.js'

async function isDemoted(State: string, ManagerStatus?: object): Promise<boolean> {
  const api = { get: async () => ({ Spec: { Role: 'manager' }, Status: { State }, ManagerStatus }) }
  let demoted = false
  await demoteIfDown(api as never, {} as never, '/nodes/a', async () => {
    demoted = true
  })
  return demoted
}

test('a manager that a recovery has removed from Raft is demoted before it is down, and a member is not', async (t) => {
  t.true(await isDemoted('unknown'))
  t.false(await isDemoted('unknown', { Reachability: 'unreachable' }))
  t.false(await isDemoted('ready', { Reachability: 'reachable' }))
})

/** How the wait ends if the daemon gives these responses about the node, and then repeats the last. */
async function outcomeOf(
  responses: object[],
  Swarm: object = { NodeID: 'a', ControlAvailable: true },
): Promise<string> {
  const clock = new FakeClock()
  let notice = ''
  const err = (text: string): void => {
    notice = text
  }
  const get = async <T>(path: string): Promise<T> => {
    if (path === '/info') return { Swarm } as T
    const response = responses.length > 1 ? responses.shift() : responses[0]
    if (response instanceof ApiError) throw response
    return response as T
  }
  const outcome = waitUntilDemoted({ get }, { err }, { ID: 'a', Description: { Hostname: 'm1' } }, clock).then(
    () => notice || 'demoted',
    (e: Error) => e.message,
  )
  await clock.advance(100_000)
  return outcome
}

test('a demotion succeeds only when the node has left Raft, also across an election or on that node', async (t) => {
  const [member, unavailable] = [{ ManagerStatus: {} }, new ApiError('unavailable', 503)]
  t.is(await outcomeOf([member, unavailable, member, {}]), 'demoted')
  t.is(await outcomeOf([member, unavailable], { NodeID: 'a' }), 'demoted')
  t.regex(await outcomeOf([member, unavailable], { NodeID: 'b' }), /^WARNING: .* keep m1 running/)
  for (const last of [member, unavailable]) t.regex(await outcomeOf([member, last]), /^m1 is still a member/)
})
