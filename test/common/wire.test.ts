import { readFileSync } from 'node:fs'
import test from 'ava'
import { wireForms } from './wire.js'

const split = (line: string): [string, string] => {
  const at = line.indexOf(': ')
  return [line.slice(0, at), line.slice(at + 2)]
}

test('stored data and nodes of the previous release are understood: no number of a field means something else, and each call is there', (t) => {
  const now = new Map(wireForms().map(split))
  for (const line of readFileSync('test/data/wire.txt', 'utf8').trimEnd().split('\n')) {
    const [what, form] = split(line)
    // A field that is gone is left out by newer nodes, as one that is empty; a call that is gone fails.
    if (now.has(what) || /^\w+\.\w+$/.test(what)) t.is(now.get(what), form, what)
  }
})
