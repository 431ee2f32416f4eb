// The live view at terminals of all sizes.
import test from 'ava'
import { frame, type ProgressRow } from '../../src/cli/compose/progress.js'
import { hasColour } from '../../src/cli/compose/terminal.js'

const ALL: readonly ProgressRow[] = [
  { resource: 'Network shop_default', state: 'Created', since: 0, end: 100 },
  { resource: 'Container shop-a-service-with-a-long-name-1', state: 'Starting', since: 100, end: 400 },
  { resource: 'Container shop-web-1', state: 'Error', since: 100, end: 400 },
]
// biome-ignore lint/suspicious/noControlCharactersInRegex: this is what colours are made of.
const plain = (line: string): string => line.replaceAll(/\u001b\[\d+m/g, '')

test('no line is as wide as the terminal, which would break it', (t) => {
  for (const columns of [2, 10, 30, 39, 40, 41, 60, 200])
    for (const hasColour of [true, false])
      for (const line of frame(ALL, { columns, rows: 24, hasColour }, 2500))
        t.true(plain(line).length < columns, `${columns}: ${line}`)
})

test('wide terminals show the seconds, narrow ones the names', (t) => {
  t.deepEqual(frame(ALL, { columns: 61, rows: 24, hasColour: false }, 2500), [
    '[+] 1/3 in 2.5s',
    ' ✔ Network shop_default  Created                        0.1s',
    ' ⠿ Container shop-a-service-with-a-long-name…  Starting 2.4s',
    ' ✘ Container shop-web-1  Error                          2.4s',
  ])
  t.is(frame(ALL, { columns: 30, rows: 24, hasColour: false }, 2500)[2], ' ⠿ Container shop-…  Starting')
})

test('a low terminal shows what is not done yet', (t) => {
  const shown = frame(ALL, { columns: 80, rows: 4, hasColour: false }, 2500)
  t.is(shown.length, 3)
  t.false(shown.some((l) => l.includes('Created')))
})

test.serial('NO_COLOR wins over --ansi, and --ansi over what the stream is', (t) => {
  const terminal = { isTTY: true } as NodeJS.WriteStream
  const file = { isTTY: false } as NodeJS.WriteStream
  const before = process.env.NO_COLOR
  const of = (noColour: string): boolean[] => {
    process.env.NO_COLOR = noColour
    return [
      hasColour(terminal, 'auto'),
      hasColour(file, 'auto'),
      hasColour(file, 'always'),
      hasColour(terminal, 'never'),
    ]
  }
  t.deepEqual(of(''), [true, false, true, false])
  t.deepEqual(of('1'), [false, false, false, false])
  if (before === undefined) delete process.env.NO_COLOR
  else process.env.NO_COLOR = before
})
