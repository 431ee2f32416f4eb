import test from 'ava'
import { volumeSizeBytes } from '../../src/common/index.js'

const MIB = 1024 ** 2
const bytes = (text: string) => volumeSizeBytes({ 'shoal.size': text })

test('a size counts in powers of 1024, and is rounded up to whole MiB', (t) => {
  for (const text of ['2G', '2g', '2GB', ' 2 GiB\r', '2048m', '2147483648']) t.is(bytes(text), 2048 * MIB, text)
  t.is(bytes('0.3G'), 308 * MIB)
})

test('without the label, or with none, a volume has no size', (t) => {
  t.deepEqual([volumeSizeBytes(null), volumeSizeBytes({}), bytes('none'), bytes('None')], [0, 0, 0, 0])
})

test('anything else is refused with the value and the range', (t) => {
  for (const text of ['', '0', '40', '255M', '16T', '-1G', '1,5G', '50%', 'large'])
    t.throws(() => bytes(text), {
      message: `label shoal.size=${text}: give a size such as 40G, from 256MiB to 15TiB, or none`,
    })
})
