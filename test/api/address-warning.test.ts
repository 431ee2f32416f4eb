import test from 'ava'
import { foreignAddressWarning } from '../../src/api/address-warning.js'

const warning = (nodeAddress: string, dataPathAddress = nodeAddress): string =>
  foreignAddressWarning({ nodeAddress, dataPathAddress }, [{ address: 'fd00::11' }, { address: '10.0.0.1' }])

test('an IPv6 address that the host does not have gets a warning with the command that corrects it', (t) => {
  t.regex(warning('fd00::11:2377'), /^fd00::11:2377 is on no interface.* --advertise-addr \[fd00::11\]:2377 self$/)
  t.regex(warning('fd00::12'), / --advertise-addr ADDRESS self$/)
  t.regex(warning('fd00::11', 'fd00::11:4789'), / --data-path-addr ADDRESS self$/)
})

test("the host's own addresses in any spelling, and mapped IPv4 addresses, get none", (t) => {
  t.deepEqual([warning('FD00:0::11'), warning('203.0.113.5')], ['', ''])
})
