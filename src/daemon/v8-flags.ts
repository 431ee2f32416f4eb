import { setFlagsFromString } from 'node:v8'

/**
 * Lets V8's heap grow to 1.5 times the live data and not to 4 times, and keeps the optimizing compiler away from
 * WebAssembly: for undici's parser of HTTP answers alone it takes 35 MB. V8 reads these flags at each use.
 *
 * Call it when the modules are loaded, and before any data is. V8 rejects a code cache that was written with other flags.
 */
export function limitV8Memory(): void {
  setFlagsFromString('--heap-growing-percent=50 --no-wasm-tier-up --no-wasm-dynamic-tiering')
}
