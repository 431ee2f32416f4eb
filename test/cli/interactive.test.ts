import test from 'ava'
import { isInteractive } from '../../src/cli/stdin.js'

test('a question needs a terminal for both its text and its answer, outside a CI job', (t) => {
  for (const [stdin, stderr, CI, expected] of [
    [true, true, undefined, true],
    [true, true, '', true],
    [true, true, 'false', true],
    [true, true, '0', true],
    [true, true, 'true', false],
    [true, true, '1', false],
    [true, true, 'woodpecker', false],
    [false, true, undefined, false],
    [true, false, undefined, false],
  ] as const)
    t.is(
      isInteractive({ stdin: { isTTY: stdin }, stderr: { isTTY: stderr }, env: { CI } }),
      expected,
      `${stdin} ${stderr} ${CI}`,
    )
})
