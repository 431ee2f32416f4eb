import test from 'ava'
import { hasRehearseSetting, rehearseSetting } from '../../src/common/rules/rehearse-setting.js'

test("the setting takes Compose's booleans, and another value is refused", (t) => {
  for (const rehearse of [true, 'True', ' yes', 'ON']) t.true(rehearseSetting({ rehearse }))
  for (const rehearse of [false, 'False', 'no', 'off', null, undefined]) t.false(rehearseSetting({ rehearse }))
  for (const rehearse of ['weekly', '', 1, [true]])
    t.throws(() => rehearseSetting({ rehearse }), { message: /invalid value .*: use true or false/ })
})

test('a manifest with unreadable settings does not have it', (t) => {
  const read = (settings: string): boolean => hasRehearseSetting({ settings })
  t.true(read('{"rehearse":true}'))
  for (const text of ['', 'null', '{"rehearse":1}']) t.false(read(text), text)
})
