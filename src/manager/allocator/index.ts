export { Allocator } from './allocator.js'
export { AllocationState } from './book.js'
