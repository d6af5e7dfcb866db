;; The first library of the runtime `python`: its entry point, and functions that the others lack or that it replaces.
(module
  (@dylink.0 (mem-info (memory 512 4)))
  (import "env" "memory" (memory 0))
  (import "env" "__indirect_function_table" (table 0 funcref))
  (import "env" "__memory_base" (global $base i32))
  (import "GOT.mem" "errno" (global $errno i32))
  (import "GOT.mem" "_CLOCK_REALTIME" (global $realtime i32))
  (import "GOT.mem" "Py_UTF8Mode" (global $utf8_mode i32))
  (import "GOT.mem" "__stack_high" (global $stack_high i32))
  (import "wasi_snapshot_preview1" "args_sizes_get" (func $args_sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_sizes_get" (func $environ_sizes (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_get" (func $environ (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (import "env" "__wasm_call_ctors" (func $constructors))
  (import "env" "malloc" (func $malloc (param i32) (result i32)))
  (import "env" "free" (func $free (param i32)))
  (import "replaced" "_Py_Dealloc" (func $deallocate_container (param i32)))
  (import "env" "clock_nanosleep" (func $sleep (param i32 i32 i32 i32) (result i32)))
  (import "env" "usleep" (func $usleep (param i32) (result i32)))
  (import "env" "sleep" (func $sleep_seconds (param i32) (result i32)))
  (import "env" "inet_ntop" (func $inet_ntop (param i32 i32 i32 i32) (result i32)))
  (import "env" "Py_Initialize" (func $initialize))
  (import "env" "Py_IsInitialized" (func $is_initialized (result i32)))
  (import "env" "PyRun_SimpleString" (func $run_string (param i32) (result i32)))
  (import "env" "PySys_GetObject" (func $sys_get (param i32) (result i32)))
  (import "env" "PyObject_CallFunction" (func $call (param i32 i32 i32) (result i32)))
  (import "env" "PyErr_Print" (func $print_error))

  ;; From $base: 0 and 4, a count and a size; 8 to 24, the arguments of `$call`; 24, the number of thread keys;
  ;; 32 and 48, texts; 64 to 80, an address as text; from 128, the values of the keys; from 256, the free lists.
  (data (global.get $base) "\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00\00"
    "_run_task\00\00\00\00\00\00\00" "y#y#\00")

  (func $at (param i32) (result i32) (i32.add (global.get $base) (local.get 0)))
  (func $allocate (param $size i32) (result i32) (local $address i32)
    (if (i32.eqz (local.tee $address (call $malloc (local.get $size)))) (then unreachable))
    (local.get $address))
  (func $pointers (result i32) (call $allocate (i32.shl (i32.load (global.get $base)) (i32.const 2))))
  ;; Allocates the strings whose size was just asked for, and notes their address and size at $slot.
  (func $strings (param $slot i32) (result i32)
    (i32.store offset=4 (local.get $slot) (i32.load offset=4 (global.get $base)))
    (i32.store (local.get $slot) (call $allocate (i32.load offset=4 (global.get $base))))
    (i32.load (local.get $slot)))

  ;; Before the snapshot, the first argument is Python code to run. After it, `sys._run_task` runs, and does not return.
  (func (export "_start")
    (if (i32.eqz (call $is_initialized)) (then (call $constructors)))
    (drop (call $args_sizes (global.get $base) (call $at (i32.const 4))))
    (drop (call $args (call $pointers) (call $strings (call $at (i32.const 8)))))
    (if (i32.eqz (call $is_initialized)) (then
      (i32.store (global.get $utf8_mode) (i32.const 1))
      (call $initialize)
      (if (call $run_string (i32.load offset=8 (global.get $base))) (then (call $exit (i32.const 1))))
      (return)))
    (drop (call $environ_sizes (global.get $base) (call $at (i32.const 4))))
    (drop (call $environ (call $pointers) (call $strings (call $at (i32.const 16)))))
    (drop (call $call (call $sys_get (call $at (i32.const 32))) (call $at (i32.const 48)) (call $at (i32.const 8))))
    (call $print_error)
    (call $exit (i32.const 1)))

  ;; ---- objects. A call costs several times as much as in machine code, and CPython makes four to allocate or free one.
  ;; It has no allocator for small objects in this build. So up to 128 freed blocks of each size are kept: dlmalloc's are
  ;; multiples of 16 bytes, with that size in the 4 bytes before. A list is the first block and the count.
  (func (export "PyObject_Malloc") (export "PyMem_Malloc") (param $size i32) (result i32) (local $list i32) (local $block i32)
    (if (i32.le_u (local.get $size) (i32.const 492)) (then
      (local.set $list (i32.add (global.get $base)
        (i32.shr_u (i32.and (i32.add (local.get $size) (i32.const 19)) (i32.const -16)) (i32.const 1))))
      (if (local.tee $block (i32.load offset=256 (local.get $list))) (then
        (i32.store offset=256 (local.get $list) (i32.load (local.get $block)))
        (i32.store offset=260 (local.get $list) (i32.sub (i32.load offset=260 (local.get $list)) (i32.const 1)))
        (return (local.get $block))))))
    (if (i32.lt_s (local.get $size) (i32.const 0)) (then (return (i32.const 0))))
    (call $malloc (local.get $size)))
  (func (export "PyObject_Free") (export "PyMem_Free") (param $block i32) (local $size i32) (local $list i32) (local $count i32)
    (if (i32.eqz (local.get $block)) (then (return)))
    (local.set $size (i32.and (i32.load (i32.sub (local.get $block) (i32.const 4))) (i32.const -16)))
    (if (i32.lt_u (local.get $size) (i32.const 512)) (then
      (local.set $list (i32.add (global.get $base) (i32.shr_u (local.get $size) (i32.const 1))))
      (if (i32.lt_u (local.tee $count (i32.load offset=260 (local.get $list))) (i32.const 128)) (then
        (i32.store (local.get $block) (i32.load offset=256 (local.get $list)))
        (i32.store offset=256 (local.get $list) (local.get $block))
        (i32.store offset=260 (local.get $list) (i32.add (local.get $count) (i32.const 1)))
        (return)))))
    (call $free (local.get $block)))
  ;; Only a container can begin a long chain, which CPython's own function guards against. The offsets are those of
  ;; ob_type, tp_flags and tp_dealloc, and the bit is Py_TPFLAGS_HAVE_GC.
  (func (export "_Py_Dealloc") (param $object i32) (local $type i32)
    (if (i32.and (i32.load offset=84 (local.tee $type (i32.load offset=4 (local.get $object)))) (i32.const 0x4000))
      (then (call $deallocate_container (local.get $object)))
      (else (call_indirect (param i32) (local.get $object) (i32.load offset=24 (local.get $type))))))

  ;; ---- one thread. A wait without a timeout could never end; it is left undefined, and so traps.
  (func (export "__wasi_init_tp"))
  (func (export "pthread_self") (result i32) (global.get $base))
  (func (export "pthread_create") (param i32 i32 i32 i32) (result i32) (i32.const 58)) ;; ENOTSUP
  (func (export "pthread_attr_init") (export "pthread_attr_destroy") (export "pthread_condattr_init")
    (export "pthread_cond_destroy") (export "pthread_cond_signal") (export "pthread_key_delete")
    (export "pthread_mutex_destroy") (export "pthread_mutex_lock") (export "pthread_mutex_trylock")
    (export "pthread_mutex_unlock") (export "pthread_detach")
    (param i32) (result i32) (i32.const 0))
  (func (export "pthread_attr_setstacksize") (export "pthread_cond_init")
    (export "pthread_getattr_np") (export "pthread_mutex_init") (export "pthread_join")
    (param i32 i32) (result i32) (i32.const 0))
  (func (export "pthread_condattr_setclock") (param i32 i32) (result i32) (i32.const 58)) ;; so all use real time
  (func (export "pthread_cond_timedwait") (param i32 i32) (param $until i32) (result i32)
    (drop (call $sleep (global.get $realtime) (i32.const 1) (local.get $until) (i32.const 0))) ;; TIMER_ABSTIME
    (i32.const 73)) ;; ETIMEDOUT
  ;; CPython raises RecursionError near the end of the stack that these two describe.
  (func (export "pthread_attr_getguardsize") (param i32 i32) (result i32)
    (i32.store (local.get 1) (i32.const 65536))
    (i32.const 0))
  (func (export "pthread_attr_getstack") (param i32) (param $address i32) (param $size i32) (result i32)
    (i32.store (local.get $address) (i32.const 0))
    (i32.store (local.get $size) (global.get $stack_high))
    (i32.const 0))
  (func (export "pthread_key_create") (param $key i32) (param i32) (result i32) (local $count i32)
    (if (i32.eq (local.tee $count (i32.load offset=24 (global.get $base))) (i32.const 32))
      (then (return (i32.const 6)))) ;; EAGAIN
    (i32.store (local.get $key) (i32.shl (local.get $count) (i32.const 2)))
    (i32.store offset=24 (global.get $base) (i32.add (local.get $count) (i32.const 1)))
    (i32.const 0))
  (func (export "pthread_getspecific") (param i32) (result i32) (i32.load offset=128 (call $at (local.get 0))))
  (func (export "pthread_setspecific") (param i32 i32) (result i32)
    (i32.store offset=128 (call $at (local.get 0)) (local.get 1))
    (i32.const 0))

  ;; ---- waiting for descriptors. Files are always ready, so only a call without any waits: asyncio sleeps that way.
  (func $wait (param $seconds i32) (param $microseconds i32)
    (if (i32.lt_s (i32.or (local.get $seconds) (local.get $microseconds)) (i32.const 0)) (then unreachable))
    (drop (call $sleep_seconds (local.get $seconds)))
    (drop (call $usleep (local.get $microseconds))))
  (func (export "poll") (param $at i32) (param $count i32) (param $ms i32) (result i32) (local $end i32)
    (if (i32.eqz (local.get $count)) (then
      (call $wait (i32.div_s (local.get $ms) (i32.const 1000))
                  (i32.mul (i32.rem_s (local.get $ms) (i32.const 1000)) (i32.const 1000)))
      (return (i32.const 0))))
    (local.set $end (i32.add (local.get $at) (i32.shl (local.get $count) (i32.const 3))))
    (loop $next ;; revents = events & (POLLIN | POLLOUT)
      (i32.store16 offset=6 (local.get $at) (i32.and (i32.load16_u offset=4 (local.get $at)) (i32.const 3)))
      (br_if $next (i32.ne (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $end))))
    (local.get $count))
  ;; An fd_set begins with its count. CPython always passes all three.
  (func (export "select") (param i32) (param $read i32) (param $write i32) (param $errors i32) (param $timeout i32)
    (result i32) (local $ready i32)
    (i32.store (local.get $errors) (i32.const 0))
    (if (i32.eqz (local.tee $ready (i32.add (i32.load (local.get $read)) (i32.load (local.get $write))))) (then
      (if (i32.eqz (local.get $timeout)) (then unreachable))
      (call $wait (i32.load (local.get $timeout)) (i32.load offset=8 (local.get $timeout)))))
    (local.get $ready))

  ;; ---- no network, and no libraries to load
  (func $not_supported (result i32) (i32.store (global.get $errno) (i32.const 58)) (i32.const -1))
  (func (export "socket") (param i32 i32 i32) (result i32) (call $not_supported))
  (func (export "gethostname") (param i32 i32) (result i32) (call $not_supported))
  (func (export "getaddrinfo") (param i32 i32 i32 i32) (result i32) (drop (call $not_supported)) (i32.const -11)) ;; EAI_SYSTEM
  (func (export "inet_ntoa") (param $address i32) (result i32)
    (i32.store (global.get $base) (local.get $address))
    (call $inet_ntop (i32.const 1) (global.get $base) (call $at (i32.const 64)) (i32.const 16))) ;; AF_INET
  (func (export "dlopen") (param i32 i32) (result i32) (i32.const 0))
  (func (export "dlerror") (result i32) (i32.const 0)))
