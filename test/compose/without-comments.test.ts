import test from 'ava'
import { withoutComments } from '../../src/compose/index.js'

const SETTINGS = 'x-shoal:\n  updates: notify\n'
const COMMENTED = '# settings\nx-shoal:\n  updates: notify # weekly\n'

test('a file without its comments is the same however it was saved', (t) => {
  for (const [title, bytes, expected] of [
    ['empty', Buffer.from(''), ''],
    ['only comments', Buffer.from('# x-shoal:\n#   updates: notify\n'), ''],
    ['only a marker', Buffer.from('---\n'), ''],
    ['CR', Buffer.from(COMMENTED.replaceAll('\n', '\r')), SETTINGS],
    ['BOM and CRLF', Buffer.from(`\ufeff${COMMENTED.replaceAll('\n', '\r\n')}`), SETTINGS],
    ['UTF-16', Buffer.from(`\ufeff${COMMENTED}`, 'utf16le'), SETTINGS],
    ['two documents', Buffer.from(`---\n${COMMENTED}---\nx-a: !reset 010\n`), `${SETTINGS}---\nx-a: !reset 010\n`],
  ] as const)
    t.is(withoutComments(bytes, 'compose.shoal.yaml').text, expected, title)
})

test('the keys of a file include those in later documents, and those that are aliases', (t) => {
  const { keys } = withoutComments(Buffer.from('a: 1\n---\nb: &key environment\nc: { *key : 2 }\n'), 'compose.yaml')
  t.deepEqual([...keys], ['a', 'b', 'c', 'environment'])
})
