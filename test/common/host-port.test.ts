import test from 'ava'
import { joinHostPort, splitHostPort, withDefaultPort } from '../../src/common/host-port.js'
import { isInsecure } from '../../src/runtime/registry/insecure.js'

test('every spelling of an address gives the same host and port', (t) => {
  const spellings = {
    '[fd00::a]:2377': ['fd00::a', '[fd00::a]', '[fd00::a]:2377', 'FD00:0:0:0:0:0:0:000A', 'fd00::0.0.0.10'],
    '[fd00::a]:99': ['[fd00:0::A]:99'],
    '[fd00::1:99]:2377': ['fd00::1:99'],
    '[::]:2377': ['::', '[::]', '0::0'],
    '[fe80::1%eth0]:2377': ['fe80::1%eth0', '[fe80::1%eth0]'],
    '10.0.0.1:2377': ['10.0.0.1', '::ffff:10.0.0.1', '[::FFFF:a00:1]:2377'],
    'eth0:99': ['eth0:99'],
  }
  for (const [wanted, texts] of Object.entries(spellings))
    for (const text of texts) {
      t.is(joinHostPort(splitHostPort(text, 2377, 'address')), wanted)
      t.is(withDefaultPort(text, 2377), wanted)
    }
})

test('a malformed address is refused with an example', (t) => {
  for (const text of ['[fd00::1', 'fd00::1]', 'fd00::1:12377', ':::2377', '[fd00::1]:', 'fd00::1/64', 'fd00::g'])
    t.throws(() => splitHostPort(text, 2377, 'address'), { code: 'badAddress', message: /needs brackets, as in/ })
})

test('an insecure registry is recognized in any spelling, and only on its port', (t) => {
  const listed = ['[FD00:0::1]:5000', '[fd00::1]', 'fd00::1', '[fd00::1]:5001', 'fd00::1:5000']
  t.deepEqual(
    listed.map((entry) => isInsecure('[fd00::1]:5000', [entry])),
    [true, true, true, false, false],
  )
})
