// The host asks for memory, writes the input there and calls run. The result is (pointer << 32) | length.
export function alloc(size: i32): i32 {
  return i32(heap.alloc(size));
}

export function run(at: i32, size: i32): i64 {
  let letters = 0;
  for (let i = at; i < at + size; i++) {
    const c = load<u8>(i);
    if ((c | 32) >= 97 && (c | 32) <= 122) letters++;
    if (c >= 97 && c <= 122) store<u8>(i, c - 32);
  }
  if (letters == 0) throw new Error("there is no letter to shout");
  return (i64(at) << 32) | i64(size);
}
