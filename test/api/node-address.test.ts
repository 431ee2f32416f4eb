import test from 'ava'
import { ask, serve } from './serve.js'

test('a node that is given a manager waits for its session, and warns if it gets none', async (t) => {
  const warningAfter = async (failedChecks: number): Promise<unknown> => {
    let checks = 0
    const state = () => ({
      localNodeState: 'active',
      nodeAddress: '192.0.2.1',
      isDisconnected: checks++ < failedChecks,
    })
    const move = async (): Promise<void> => {
      checks = 0
    }
    const socket = await serve(t, { cluster: { state, move } })
    const { status, headers } = await ask(socket, 'POST', '/shoal/node/address?manager=192.0.2.9')
    t.is(status, 204)
    return headers.warning
  }
  t.is(await warningAfter(1), undefined)
  t.regex(String(await warningAfter(Number.POSITIVE_INFINITY)), /no manager has accepted this node at 192\.0\.2\.9/)
})
