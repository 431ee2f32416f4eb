import test from 'ava'
import { SHOAL } from '../../src/lab/index.js'
import { run } from '../support/run.js'

test('a flag without effect gets a warning, which --log-level error hides, and debug adds a stack trace', async (t) => {
  const at = async (level: string) =>
    (await run(SHOAL, ['-H', 'unix:///nonexistent', '-l', level, 'buildx', 'create', '--driver-opt', 'a=b'])).stderr
  const [info, error] = [await at('info'), await at('error')]
  t.regex(info, /^WARNING: --driver-opt has no effect/)
  t.is(error, info.replace(/.*\n/, ''))
  t.regex(await at('debug'), /\n {4}at /)
})
