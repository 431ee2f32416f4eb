import test from 'ava'
import { packContext, unpackContext } from '../../src/cli/context/archive.js'

const context = {
  meta: { Name: 'ci', Metadata: {}, Endpoints: { docker: { Host: 'tcp://m1:2376', SkipTLSVerify: false } } },
  tls: { 'key.pem': Buffer.from('key') },
}

test('a packed context is read back, without files of other names', async (t) => {
  const packed = await packContext({ ...context, tls: { ...context.tls, '../../x.pem': Buffer.from('x') } })
  t.deepEqual(await unpackContext(packed), context)
})

test('a damaged context file is refused with the cause', async (t) => {
  const packed = await packContext(context)
  await t.throwsAsync(unpackContext(Buffer.from(packed.toString('base64'))), { message: /base64 -d/ })
  await t.throwsAsync(unpackContext(packed.subarray(0, 600)), { message: /cut off/ })
  await t.throwsAsync(unpackContext(Buffer.from(packed.toString('latin1'), 'utf16le')), { message: /saved as text/ })
  await t.throwsAsync(unpackContext(Buffer.alloc(0)), { message: /empty/ })
})

test('a line end after the archive is ignored', async (t) => {
  for (const end of ['\n', '\r\n'])
    t.deepEqual(await unpackContext(Buffer.concat([await packContext(context), Buffer.from(end)])), context)
})
