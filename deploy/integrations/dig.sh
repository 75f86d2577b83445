dig @rollcall.example -p 8600 +timeout=1 web.service.rollcall. SRV
