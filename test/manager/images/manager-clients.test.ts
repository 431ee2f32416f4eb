import type * as grpc from '@grpc/grpc-js'
import test from 'ava'
import { IDLE_TIMEOUT_MS, ManagerClients } from '../../../src/manager/images/manager-clients.js'
import { FakeClock } from '../support/fake-clock.js'

test('calls share a connection until it fails or is idle, the certificate is renewed, or the pool closes', async (t) => {
  const clock = new FakeClock()
  let identity = { key: '', cert: 'first', ca: '' }
  const open = new Set<grpc.Client>()
  const dial = (): grpc.Client => {
    const client = { close: () => open.delete(client) } as unknown as grpc.Client
    open.add(client)
    return client
  }
  const pool = new ManagerClients({ clock, dial, identity: () => identity })
  const use = (address = 'm2'): Promise<grpc.Client> => pool.call(address, async (client) => client)

  const first = await use()
  await clock.advance(IDLE_TIMEOUT_MS - 1)
  t.is(await use(), first)
  t.not(await use('m3'), first)
  await clock.advance(IDLE_TIMEOUT_MS - 1)
  t.is(open.size, 2)
  await clock.advance(1)
  t.is(open.size, 0)

  await t.throwsAsync(pool.call('m2', () => Promise.reject(new Error('no answer'))))
  t.is(open.size, 0)

  const old = await use()
  identity = { ...identity, cert: 'renewed' }
  t.not(await use(), old)
  t.is(open.size, 1)

  pool.close()
  await use()
  t.is(open.size, 0)
})
