import { type Browser, chromium } from 'playwright-core'
import { requireProgram } from '../support/skip.js'

/** For every wait in a page. A loaded machine needs seconds for what takes milliseconds otherwise. */
export const PAGE_TIMEOUT_MS = 120_000

const FLAGS = [
  // No name or address but 127.0.0.1 resolves, and no proxy is used: the browser cannot reach the outside.
  '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
  '--no-proxy-server',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-domain-reliability',
  '--disable-sync',
  '--no-pings',
  '--disable-gpu',
]

/** Starts the system's Chromium without a window. Skips the test where it is not installed. */
export function launchChromium(): Promise<Browser> {
  return chromium.launch({ executablePath: requireProgram('chromium'), args: FLAGS, timeout: PAGE_TIMEOUT_MS })
}
