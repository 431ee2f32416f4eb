import test from 'ava'
import { changedRows } from './table-rows.js'

test('changed and removed rows are listed, and moved or added ones are not', (t) => {
  const before =
    '| flag | does |\n|---|---|\n| `a` | one |\n| `b` | two |\n| `c` | [three](x.md) |\n| `d` | four |\ntext'
  const after = new Map([
    ['flags.md', '| flag | does |\n|---|:--|\n| `a` | uno |\n| `e` | five |\n| `c` | [three](y.md) |\nother text'],
    ['more.md', '| `d` | four |'],
  ])
  t.deepEqual(changedRows(new Map([['flags.md', before]]), after), [
    { page: 'flags.md', before: '| `a` | one |', after: '| `a` | uno |' },
    { page: 'flags.md', before: '| `b` | two |', after: null },
  ])
})
