"""What small programs printed when they logged one error with the message "request failed"."""
# ruff: noqa: E501

OUTPUT = {
    # zap 1.23.0, with its production and development settings. `verbose` logs an error of pkg/errors.
    "zap": [
        '{"level":"error","ts":1799026409.497369,"caller":"shop/main.go:33","msg":"request failed","service":"api","path":"/orders/7","error":"sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported","stacktrace":"main.(*api).logError\\n\\tshop/main.go:33\\nmain.main\\n\\tshop/main.go:50\\nruntime.main\\n\\truntime/proc.go:290"}'
    ],
    "zap-verbose": [
        '{"level":"error","ts":1799026409.5051441,"caller":"shop/main.go:33","msg":"request failed","service":"api","path":"/orders/7","error":"sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported","errorVerbose":"sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported\\nmain.(*api).logError\\n\\tshop/main.go:28\\nmain.main\\n\\tshop/main.go:50\\nruntime.main\\n\\truntime/proc.go:290\\nruntime.goexit\\n\\truntime/asm_amd64.s:1771","stacktrace":"main.(*api).logError\\n\\tshop/main.go:33\\nmain.main\\n\\tshop/main.go:50\\nruntime.main\\n\\truntime/proc.go:290"}'
    ],
    "zap-no-error": [
        '{"level":"error","ts":1799026409.5197957,"caller":"shop/main.go:33","msg":"request failed","service":"api","path":"/orders/7","stacktrace":"main.(*api).logError\\n\\tshop/main.go:33\\nmain.main\\n\\tshop/main.go:50\\nruntime.main\\n\\truntime/proc.go:290"}'
    ],
    "zap-console": [
        '2027-01-04T01:33:29.525Z\tERROR\tshop/main.go:33\trequest failed\t{"service": "api", "path": "/orders/7", "error": "sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported"}',
        "main.(*api).logError",
        "\tshop/main.go:33",
        "main.main",
        "\tshop/main.go:50",
        "runtime.main",
        "\truntime/proc.go:290",
    ],
    "zap-console-verbose": [
        '2027-01-04T01:33:29.534Z\tERROR\tshop/main.go:33\trequest failed\t{"service": "api", "path": "/orders/7", "error": "sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported", "errorVerbose": "sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported\\nmain.(*api).logError\\n\\tshop/main.go:28\\nmain.main\\n\\tshop/main.go:50\\nruntime.main\\n\\truntime/proc.go:290\\nruntime.goexit\\n\\truntime/asm_amd64.s:1771"}',
        "main.(*api).logError",
        "\tshop/main.go:33",
        "main.main",
        "\tshop/main.go:50",
        "runtime.main",
        "\truntime/proc.go:290",
    ],
    "zap-console-no-error": [
        '2027-01-04T01:33:29.546Z\tERROR\tshop/main.go:33\trequest failed\t{"service": "api", "path": "/orders/7"}',
        "main.(*api).logError",
        "\tshop/main.go:33",
        "main.main",
        "\tshop/main.go:50",
        "runtime.main",
        "\truntime/proc.go:290",
    ],
    # slog of Go 1.26.3
    "slog-json": [
        '{"time":"2027-01-04T01:33:29.600278723Z","level":"ERROR","source":{"function":"main.main","file":"slogs/main.go","line":19},"msg":"request failed","path":"/orders/7","err":"sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported"}'
    ],
    "slog-text": [
        'time=2027-01-04T01:33:29.596Z level=ERROR source=slogs/main.go:19 msg="request failed" path=/orders/7 err="sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported"'
    ],
    "slog-default": [
        '2027/01/04 01:33:29 ERROR request failed path=/orders/7 err="sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported"'
    ],
    # zerolog 1.26.1
    "zerolog": [
        '{"level":"error","stack":[{"func":"(*api).logError","line":"37","source":"main.go"},{"func":"main","line":"50","source":"main.go"},{"func":"main","line":"290","source":"proc.go"},{"func":"goexit","line":"1771","source":"asm_amd64.s"}],"error":"sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported","path":"/orders/7","time":"2027-01-04T01:33:29Z","message":"request failed"}'
    ],
    "zerolog-console": [
        '\x1b[90m1:33AM\x1b[0m \x1b[1m\x1b[31mERR\x1b[0m\x1b[0m \x1b[1mshop/main.go:40\x1b[0m\x1b[36m >\x1b[0m request failed \x1b[36merror=\x1b[0m\x1b[31m"sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported"\x1b[0m \x1b[36mpath=\x1b[0m/orders/7'
    ],
    # logrus 1.9.0
    "logrus": [
        'time="2027-01-04T01:33:29Z" level=error msg="request failed" func="main.(*api).logError" file="shop/main.go:46" error="sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported" path=/orders/7'
    ],
    "logrus-json": [
        '{"error":"sql: Scan error on column index 5, name \\"gift_message\\": converting NULL to string is unsupported","file":"shop/main.go:46","func":"main.(*api).logError","level":"error","msg":"request failed","path":"/orders/7","time":"2027-01-04T01:33:29Z"}'
    ],
    # Serilog 4.3.1 and Serilog.Formatting.Compact 3.0.1. The text has the console sink's default template.
    "serilog-json": [
        '{"Timestamp":"2027-01-04T01:33:51.3864047+00:00","Level":"Error","MessageTemplate":"request failed","Exception":"System.InvalidOperationException: could not load the order\\n ---> System.InvalidCastException: gift_message is NULL\\n   at Shop.Read()\\n   at Shop.Load()\\n   --- End of inner exception stack trace ---\\n   at Shop.Load()\\n   at Shop.Main(String[] a)","Properties":{"Path":"/orders/7"}}'
    ],
    "serilog-compact": [
        '{"@t":"2027-01-04T01:33:52.0186508Z","@mt":"request failed","@l":"Error","@x":"System.InvalidOperationException: could not load the order\\n ---> System.InvalidCastException: gift_message is NULL\\n   at Shop.Read()\\n   at Shop.Load()\\n   --- End of inner exception stack trace ---\\n   at Shop.Load()\\n   at Shop.Main(String[] a)","Path":"/orders/7"}'
    ],
    "serilog-text": [
        "[01:33:52 ERR] request failed",
        "System.InvalidOperationException: could not load the order",
        " ---> System.InvalidCastException: gift_message is NULL",
        "   at Shop.Read()",
        "   at Shop.Load()",
        "   --- End of inner exception stack trace ---",
        "   at Shop.Load()",
        "   at Shop.Main(String[] a)",
    ],
    # Logback 1.2.11, by default and with logstash-logback-encoder 7.2
    "logback": [
        "01:33:36.366 [main] ERROR shop.Api - request failed",
        "java.lang.IllegalStateException: could not load the order",
        "\tat Shop.load(Shop.java:2)",
        "\tat Shop.main(Shop.java:4)",
        "Caused by: java.sql.SQLException: gift_message is NULL",
        "\t... 2 common frames omitted",
    ],
    "logback-logstash": [
        '{"@timestamp":"2027-01-04T01:33:38.102Z","@version":"1","message":"request failed","logger_name":"shop.Api","thread_name":"main","level":"ERROR","level_value":40000,"stack_trace":"java.lang.IllegalStateException: could not load the order\\n\\tat Shop.load(Shop.java:2)\\n\\tat Shop.main(Shop.java:4)\\nCaused by: java.sql.SQLException: gift_message is NULL\\n\\t... 2 common frames omitted\\n"}'
    ],
    # Only `err` is real output, of pino-std-serializers 7.1.0. The rest follows the manual of pino 10.3.1.
    "pino": [
        '{"level":50,"time":1799026434521,"pid":1,"hostname":"api","err":{"type":"TypeError","message":"gift_message is NULL","stack":"TypeError: gift_message is NULL\\n    at load (/app/shop.js:2:25)\\n    at Object.<anonymous> (/app/shop.js:3:7)"},"msg":"request failed"}'
    ],
    "pino-only-error": [
        '{"level":50,"time":1799026435178,"pid":1,"hostname":"api","err":{"type":"TypeError","message":"gift_message is NULL","stack":"TypeError: gift_message is NULL\\n    at load (/app/shop.js:2:25)\\n    at Object.<anonymous> (/app/shop.js:3:7)"},"msg":"gift_message is NULL"}'
    ],
    # Not real output: written after the source of Logback's JsonEncoder, which is newer than 1.2.
    "logback-json": [
        '{"sequenceNumber":0,"timestamp":1799026416366,"nanoseconds":366000000,"level":"ERROR","threadName":"main","loggerName":"shop.Api","context":{"name":"default","birthdate":1799026416000,"properties":{}},"mdc":{},"message":"request failed","throwable":{"className":"java.lang.IllegalStateException","message":"could not load the order","stepArray":[{"className":"Shop","methodName":"load","fileName":"Shop.java","lineNumber":2}],"cause":{"className":"java.sql.SQLException","message":"gift_message is NULL","stepArray":[{"className":"Shop","methodName":"read","fileName":"Shop.java","lineNumber":1}],"commonFramesCount":1}}}'
    ],
}
