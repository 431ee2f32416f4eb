import { execFileSync } from 'node:child_process'
import { cpSync } from 'node:fs'

/**
 * Writes the files of certs/make.mjs to `dir`, for 127.0.0.1 and localhost. Its RSA keys take seconds to generate, so
 * scripts/test.mjs makes one set for the whole run. A test that needs a CA of its own runs the script itself.
 */
export function writeCertificates(dir: string): void {
  const shared = process.env.SHOAL_TEST_CERTIFICATES
  if (shared) cpSync(shared, dir, { recursive: true })
  else execFileSync(process.execPath, ['certs/make.mjs', '--out', dir, '--host', '127.0.0.1'])
}
