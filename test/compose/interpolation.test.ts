// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are Compose variables
import test from 'ava'
import { substitute, variables } from '../../src/compose/interpolation.js'

const lookup = (name: string): string | undefined => (name === 'SET' ? 'value' : undefined)

for (const [text, expected] of Object.entries({
  '${SET:-{}}': 'value',
  '${UNSET:-{}} ${SET}': '{} value',
  '${SET:?needs {json}}': 'value',
  '${UNSET:+{"k":1}}': '',
  '${UNSET:-{"k":{"j":"${SET}"}}}': '{"k":{"j":"value"}}',
  '{"k":${SET:-1}}': '{"k":value}',
  '${UNSET:-{} ${SET}': '{ value',
  '${SET:-${UNSET:?}}': 'value',
  '${SET:-$UNSET}': 'value',
}))
  test(`${text} becomes "${expected}" without a warning`, (t) => {
    t.is(substitute(text, lookup, t.fail), expected)
  })

test('the list of variables has whole defaults, and the variables inside them', (t) => {
  t.deepEqual(variables('$$X ${A:-{"k":${B:?}}}'), [
    { name: 'A', fallback: '{"k":${B:?}}', isRequired: false },
    { name: 'B', fallback: '', isRequired: true },
  ])
})
