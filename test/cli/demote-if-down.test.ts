import test from 'ava'
import { demoteIfDown } from '../../src/cli/node/demote.js'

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
